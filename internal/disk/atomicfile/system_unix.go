//go:build unix

package atomicfile

import (
	"errors"
	"os"
	"syscall"
)

// lock fails if another process has locked the file. Closing the file or ending the process
// releases the lock.
func lock(f *os.File) error { return syscall.Flock(int(f.Fd()), syscall.LOCK_EX|syscall.LOCK_NB) }

func syncDir(root *os.Root, name string) error {
	dir, err := root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
