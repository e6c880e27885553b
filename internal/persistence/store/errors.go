package store

import (
	"errors"
	"fmt"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/persistence/badgerfiles"
)

// The errors of a Store. Most are wrapped, so compare with errors.Is.
var (
	// ErrClosed: the engine is closed or closing.
	ErrClosed = errors.New("engine is closed")
	// ErrNoSpace: the disk is too full to continue safely.
	ErrNoSpace = errors.New("no space left for the engine")
	// ErrCorrupt: the engine's files are damaged. It is wrapped with the path; a
	// replicated node rebuilds with Reset and its snapshot.
	ErrCorrupt = badgerfiles.ErrCorrupt
	// ErrLocked: another process has the directory open. It is wrapped with the path.
	ErrLocked = errors.New("failed to open BadgerDB: Cannot acquire directory lock")
	// ErrBadConfig: options, or a configuration, that the engine does not support.
	ErrBadConfig = errors.New("bad persistence configuration")
	// ErrSuperseded ends work on a Dir that a snapshot has replaced: its files cannot be removed
	// before, and the new one may need their space.
	ErrSuperseded = errors.New("a snapshot replaced the engine during the operation")
)

// IsNoSpace reports whether err means that the disk has no space, inodes or quota left.
func IsNoSpace(err error) bool {
	return filesys.IsFull(err) || errors.Is(err, ErrNoSpace)
}

// classifyOpen translates an error that Badger returned when it was opened. Badger keeps only the
// text of the errors that it wraps, so Fixable matches texts. A wrong match loses nothing: the
// start fails instead of rebuilding the engine.
func classifyOpen(dir string, err error) error {
	if ioerr.Fixable(err) {
		return ioerr.Explain(fmt.Errorf("%s: %w", dir, err))
	}
	return fmt.Errorf("%w: %s: %w", ErrCorrupt, dir, err)
}
