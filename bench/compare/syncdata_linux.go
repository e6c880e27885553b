package compare

import (
	"os"
	"syscall"
)

// syncData makes the content of f durable, as both products do with their logs.
func syncData(f *os.File) error { return syscall.Fdatasync(int(f.Fd())) }
