//go:build unix

package kvdir

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

// lock returns ErrBusy if the file is locked. The end of the process releases the lock.
func lock(file *os.File) error {
	err := unix.Flock(int(file.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	if errors.Is(err, unix.EWOULDBLOCK) {
		return ErrBusy
	}
	return err
}

// unlock precedes Close, because a child process shares the lock between its fork and its exec.
func unlock(file *os.File) { _ = unix.Flock(int(file.Fd()), unix.LOCK_UN) }

// rename moves an entry between two open directories. Unlike os.Root.Rename it resolves no path, in
// which a link could have replaced a directory.
func rename(from *os.Root, oldName string, to *os.Root, newName string) error {
	source, err := from.Open(".")
	if err != nil {
		return err
	}
	defer source.Close()
	target, err := to.Open(".")
	if err != nil {
		return err
	}
	defer target.Close()
	return unix.Renameat(int(source.Fd()), oldName, int(target.Fd()), newName)
}
