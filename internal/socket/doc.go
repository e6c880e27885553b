// Package socket reads and writes TCP connections with less work for Go's scheduler.
//
// Go's sockets never block, but package net announces each read and write to the scheduler as a
// system call that may block. That wakes the runtime's monitor thread, which then polls every 20
// µs, and passes the caller's processor to another thread. For small messages this costs as much as
// the calls do.
//
// This package makes short calls without the announcement. Waits and deadlines remain those of
// package net. The monitor thread also preempts goroutines; it still wakes for the next timer, a
// garbage collection and any other system call.
//
// Systems other than Linux use the usual calls. So do builds with the race detector, which needs
// them to know that a write happens before its read.
package socket
