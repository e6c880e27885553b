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
// With package net alone, the Go client gets 13 to 21 % fewer keys a second, and a get takes the
// servers about 1.4 times the CPU time:
//
//	make bench ARGS='-systems konsul,konsul-before -workloads get'
//
// Systems other than Linux use the usual calls. So do builds with the race detector, which needs
// them to know that a write happens before its read.
package socket
