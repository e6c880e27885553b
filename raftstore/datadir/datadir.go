// Package datadir has the parts of a node's data directory that are neither log, snapshots nor
// engine: the lock, the node's identity, the marker files, and quarantined data. See "The data
// directory" in raftstore/internal/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package datadir

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/disk/atomicfile"
	"github.com/neogan74/konsul/internal/disk/filesys"
)

// The files of a data directory:
//
//	LOCK             one process at a time
//	SYNCING          a node in memory has not finished writing the directory
//	RESTORING        an offline restore has not finished writing the directory
//	UNUSED           no member has run on the directory, so a restore may replace its data
//	node-id          this node's name, and a newline
//	incarnation      the directory id: random, made with the directory, never changed
//	cluster.json     the cluster, and node id and directory id once more, with a checksum
//	checkpoint.json  where the next start continues (package raftstore)
//	unsynced         a run without SyncWrites has begun, and has not closed its files
//	acl-reset        the next start proposes a reset of the first token; an ACLReset
//	raft/            the log (package raftlog)
//	snapshots/       Raft snapshots (package raftstore)
//	engine/          the engine (packages store and history)
//	engine/replaced/ the states that restores have replaced (package replaced)
//	skip-trial/      the temporary engine of `konsul cluster recover --skip`
const (
	lockFile        = "LOCK"
	unusedFile      = "UNUSED"
	nodeIDFile      = "node-id"
	directoryIDFile = "incarnation"
	unsyncedFile    = "unsynced"
	aclResetFile    = "acl-reset"
	engineName      = "engine"
	trialName       = "skip-trial"
	lostAndFound    = "lost+found"

	ClusterFile  = "cluster.json"
	LogName      = "raft"
	LogStateFile = "state.json" // in LogName
	VoteFile     = "vote.json"  // in LogName
	SnapshotName = "snapshots"
)

// LogDir is the directory of the Raft log in the data directory dir.
func LogDir(dir string) string { return filepath.Join(dir, LogName) }

// SnapshotDir is the directory of the Raft snapshots in the data directory dir.
func SnapshotDir(dir string) string { return filepath.Join(dir, SnapshotName) }

// ReplacedDir is the directory of the states that restores have replaced, in the data directory.
func ReplacedDir(dir string) string { return filepath.Join(dir, engineName, "replaced") }

// TrialDir is the directory of a temporary engine in the data directory dir. Sweep removes it.
func TrialDir(dir string) string { return filepath.Join(dir, trialName) }

// Make durably makes the data directory dir, for this user alone, if there is none.
func Make(dir string) error {
	if err := atomicfile.MakeDir(dir); err != nil {
		return fmt.Errorf("making data directory: %w", err)
	}
	return nil
}

// Lock keeps other processes, and other nodes of this one, out of the data directory dir until
// the result is closed. Errors: ErrLocked, logformat.ErrTooOld, and that of CheckUser.
func Lock(dir string) (io.Closer, error) {
	if err := cmp.Or(CheckUser(dir), CheckFormat(dir)); err != nil {
		return nil, err
	}
	f, err := filesys.Lock(filepath.Join(dir, lockFile))
	if errors.Is(err, filesys.ErrLocked) {
		return nil, fmt.Errorf("%w: another Konsul is running on %s", ErrLocked, dir)
	}
	if err != nil {
		return nil, fmt.Errorf("locking data directory: %w", err)
	}
	return f, nil
}

// IsNode returns nil if dir is, or was, the data directory of a node.
func IsNode(dir string) error {
	_, err := os.Stat(filepath.Join(dir, nodeIDFile))
	return err
}

// Unsynced reports whether a run without SyncWrites has ended without closing its files. A power
// cut may then have lost any part of its last writes.
func Unsynced(dir string) bool { return exists(dir, unsyncedFile) }

// SetUnsynced sets the result of Unsynced. It is durable on return.
func SetUnsynced(dir string, unsynced bool) error {
	switch {
	case unsynced == Unsynced(dir):
		return nil
	case unsynced:
		return mark(dir, unsyncedFile)
	}
	return unmark(dir, unsyncedFile)
}

// RecoverySteps returns the operator's remedy for a node that cannot start.
func RecoverySteps(dir string) string {
	if id, _ := NodeIDOf(dir); id == EmbeddedID {
		return "open the store in an empty directory, and restore a backup"
	}
	return fmt.Sprintf("`konsul cluster reset --data-dir %s --http-addr OTHER-NODES` resets this node, "+
		"which then copies all data from the others; with no other node left, restore a backup", wire.ShellQuote(dir))
}

// SpaceAbove returns the largest size for which HasSpace reports true now.
func SpaceAbove(dir string, keep int64) int64 {
	free, unlimited := HasSpace(dir, math.MaxInt64, keep)
	if unlimited {
		return math.MaxInt64
	}
	return free - keep
}

// HasSpace reports whether keep bytes stay free on the disk of dir after size more bytes are
// written, and returns the bytes that are free now. A file system that does not report its free
// space counts as large enough.
func HasSpace(dir string, size, keep int64) (free int64, ok bool) {
	total, free, _, err := filesys.Space(dir)
	if err != nil || total == 0 {
		return 0, true
	}
	return free, size <= free-keep
}
