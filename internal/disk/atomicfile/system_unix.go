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

// claim locks a file that no process writes. The caller removes it before release, so that Create
// cannot lock a file that is about to disappear.
func claim(root *os.Root, name string) (release func(), abandoned bool) {
	f, err := root.Open(name)
	if err != nil {
		return nil, false
	}
	if lock(f) != nil {
		_ = f.Close()
		return nil, false
	}
	return func() { _ = f.Close() }, true
}

func syncDir(root *os.Root, name string) error {
	dir, err := root.Open(name)
	if err != nil {
		return err
	}
	return errors.Join(dir.Sync(), dir.Close())
}
