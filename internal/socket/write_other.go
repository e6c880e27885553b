//go:build unix && (!linux || race)

package socket

import "syscall"

// Write is syscall.Write.
func Write(fd int, p []byte) (int, error) { return syscall.Write(fd, p) }
