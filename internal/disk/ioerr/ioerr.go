// Package ioerr distinguishes file system errors that an operator can fix from damage, and
// explains how to fix them.
package ioerr

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
)

// remedies are the errors that do not mean that a file is damaged.
var remedies = []struct {
	is  []syscall.Errno
	how error
}{
	{
		[]syscall.Errno{syscall.EMFILE},
		errors.New("this process has too many files open: " +
			"raise its limit (ulimit -n, or LimitNOFILE of the systemd unit)"),
	},
	{
		[]syscall.Errno{syscall.ENFILE},
		errors.New("this machine has too many files open: raise its limit (sysctl fs.file-max)"),
	},
	{
		[]syscall.Errno{syscall.EACCES, syscall.EPERM},
		errors.New("the user that runs konsul must own this path and be able to write to it"),
	},
	{
		[]syscall.Errno{syscall.EROFS},
		errors.New("the file system is read-only: look for disk errors in the kernel's log, and mount it writable; " +
			"under systemd, add the directory to ReadWritePaths"),
	},
	{[]syscall.Errno{syscall.ENOSPC}, errors.New("free disk space or inodes")},
	{[]syscall.Errno{syscall.EDQUOT}, errors.New("free disk space or raise the quota")},
	{[]syscall.Errno{syscall.ENOMEM}, errors.New("free memory")},
}

// Explain adds to err the operator's remedy. Other errors and nil are returned unchanged.
func Explain(err error) error {
	if how := remedy(err); how != nil && !errors.Is(err, how) {
		return fmt.Errorf("%w: %w", err, how)
	}
	return err
}

// Fixable reports whether Explain has a remedy for err: the file may be intact, and the same
// operation can succeed later.
func Fixable(err error) bool { return remedy(err) != nil }

func remedy(err error) error {
	if err == nil {
		return nil
	}
	for _, r := range remedies {
		if slices.ContainsFunc(r.is, func(cause syscall.Errno) bool { return hasCause(err, cause) }) {
			return r.how
		}
	}
	return nil
}

// hasCause is errors.Is for errors that may come from Badger, which keeps only the text of the
// errors that it wraps. The cause ends a line of that text, but not always the last line.
func hasCause(err error, cause syscall.Errno) bool {
	return errors.Is(err, cause) || strings.Contains(err.Error()+"\n", ": "+cause.Error()+"\n")
}
