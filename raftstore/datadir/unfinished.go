package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/security/encryption"
)

// Writer is an operation that writes a complete data directory. Its value is the name of the file
// that marks the directory as unfinished. The file is empty, so a full disk does not prevent it.
type Writer string

// The values of Writer.
const (
	Syncing   Writer = "SYNCING"
	Restoring Writer = "RESTORING"
)

// replaceable lists the files of a Writer and those of a node that was never in a cluster. Begin
// removes no others.
var replaceable = []string{
	string(Syncing), string(Restoring), unusedFile, nodeIDFile, directoryIDFile, unsyncedFile, aclResetFile,
	ClusterFile, LogName, SnapshotName, encryption.File, engineName, "api-address", "spool",
}

// Begin makes and locks the data directory dir for w. If dir exists, Begin needs no access to its
// parent. No node starts on dir until Finish. dir must be empty or unfinished; Restoring also
// accepts a directory after MarkUnused. Begin removes the earlier data. Errors: ErrLocked,
// ErrBadConfig.
func (w Writer) Begin(dir string) (lock io.Closer, err error) {
	if err := errors.Join(CheckFormat(dir), Make(dir)); err != nil {
		return nil, err
	}
	if !exists(dir, lockFile) { // a refused directory must not get a lock file
		if _, err := w.leftovers(dir); err != nil {
			return nil, err
		}
	}
	lock, err = Lock(dir)
	if err != nil {
		return nil, err
	}
	if err := w.clear(dir); err != nil {
		return nil, errors.Join(err, lock.Close())
	}
	return lock, nil
}

// clear marks the locked directory as unfinished, and then removes the earlier data.
func (w Writer) clear(dir string) error {
	names, err := w.leftovers(dir)
	if err != nil {
		return err
	}
	if err := mark(dir, string(w)); err != nil {
		return err
	}
	for _, name := range names {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return fmt.Errorf("removing the data of an earlier attempt: %w", err)
		}
		failpoint.Hit("offline.removed." + name)
	}
	return filesys.Sync(dir)
}

// leftovers returns the files that w removes from dir, or an error if dir has one that must stay.
func (w Writer) leftovers(dir string) (names []string, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil {
		return nil, fmt.Errorf("reading the data directory: %w", err)
	}
	// Only data on which no node has run may be replaced.
	unfinished := exists(dir, string(Syncing)) || exists(dir, string(Restoring))
	repeatsRestore := w == Restoring && exists(dir, unusedFile)
	marked := unfinished || repeatsRestore
	if id := ClusterIDOf(dir); id != "" && !marked {
		return nil, fmt.Errorf("%w: %s is not empty, it has the data of a node of cluster %s: "+
			"move the data away, or name an empty directory", ErrBadConfig, dir, id)
	}
	for _, e := range entries {
		switch name := e.Name(); {
		case name == string(w), Exempt(name) && !strings.HasSuffix(name, movingSuffix):
		case marked && slices.Contains(replaceable, strings.TrimSuffix(name, ".tmp")):
			names = append(names, name)
		default:
			return nil, fmt.Errorf("%w: %s is not empty, it has %s: move it away, or name an empty directory",
				ErrBadConfig, dir, name)
		}
	}
	return names, nil
}

// Finish marks the data as complete and on disk. Repeating it changes nothing.
func (w Writer) Finish(dir string) error { return unmark(dir, string(w)) }

// MarkUnused allows a restore to replace the data in the locked directory dir, until MarkUsed.
func MarkUnused(dir string) error { return mark(dir, unusedFile) }

// MarkUsed protects the data in the locked directory dir from a restore. It is durable on return.
func MarkUsed(dir string) error { return unmark(dir, unusedFile) }

func mark(dir, name string) error {
	if err := os.WriteFile(filepath.Join(dir, name), nil, 0o600); err != nil {
		return err
	}
	return filesys.Sync(dir)
}

func unmark(dir, name string) error {
	if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	return filesys.Sync(dir)
}

func exists(dir, name string) bool {
	_, err := os.Lstat(filepath.Join(dir, name))
	return err == nil
}

// Complete returns an error if dir has only part of a node's data: Finish was not called, or
// Quarantine did not end. Errors: ErrDamaged.
func Complete(dir string) error {
	switch {
	case exists(dir, string(Restoring)):
		return fmt.Errorf("%w: %s holds a restore that did not finish (it has the file %s): "+
			"repeat `konsul backup restore SOURCE --data-dir %s`, or rename the directory to start over",
			ErrDamaged, dir, Restoring, wire.ShellQuote(dir))
	case exists(dir, string(Syncing)):
		return fmt.Errorf("%w: %s holds a sync that did not finish (it has the file %s), and not all of the data: "+
			"sync again from the node in memory, or rename the directory to start over", ErrDamaged, dir, Syncing)
	}
	moving, err := interrupted(dir)
	if err != nil {
		return err
	}
	if moving != "" {
		return fmt.Errorf("%w: `konsul cluster reset` was interrupted while it moved the data to %s: repeat it: %s",
			ErrDamaged, moving, RecoverySteps(dir))
	}
	return nil
}
