// Package socket reads and writes TCP connections with less work for Go's scheduler.
//
// Go's sockets never block, but package net announces each read and write as a system call that
// may. That wakes the runtime's monitor thread, which then polls every 20 µs, and passes the
// caller's processor to another thread. For small messages this costs as much as the calls do.
//
// This package makes short calls without the announcement. Waits and deadlines remain those of
// package net. The monitor thread also preempts goroutines; it still wakes for the next timer, a
// garbage collection and any other system call.
//
// On other systems than Linux the calls are the usual ones. So they are under the race detector,
// which learns from them that a write happens before its read.
package socket
