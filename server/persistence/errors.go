package persistence

import (
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/persistence"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/engine"
)

// Errors of all engines. Test for them with errors.Is.
var (
	ErrKeyNotFound     = mvcc.ErrKeyNotFound         // "key not found"
	ErrServiceNotFound = registry.ErrServiceNotFound // "service not found"
	ErrServiceExpired  = registry.ErrServiceExpired  // "service expired"
	ErrTxDone          = persistence.ErrTxDone       // the transaction has ended
	ErrClosed          = mvcc.ErrClosed              // the engine or its node is closed
)

// Errors of a replicated engine.
var (
	// ErrOutcomeUnknown means that a write may have taken effect, or may do so later, for example
	// because the leader failed before it responded.
	ErrOutcomeUnknown = raftstore.ErrOutcomeUnknown
	// ErrUnavailable means that the call has had no effect and may be repeated. The text has the
	// reason, such as a missing leader or an overload.
	ErrUnavailable = engine.ErrUnavailable
	// ErrDiskFull means that a disk has less free space than persistence.min_free_space.
	ErrDiskFull = raftstore.ErrDiskFull
)

// Errors for invalid arguments. The call has changed nothing.
var (
	ErrEmptyKey      = keys.ErrEmptyKey
	ErrKeyTooLong    = keys.ErrKeyTooLong     // see MaxKeyLen
	ErrValueTooLarge = keys.ErrValueTooLarge  // see MaxValueLen
	ErrTooManyOps    = keys.ErrTooManyOps     // see MaxOps
	ErrEntryTooLarge = keys.ErrEntryTooLarge  // see MaxEntryBytes
	ErrBadName       = keys.ErrBadName        // not 1 to 128 printable bytes without a slash
	ErrBadTTL        = keys.ErrBadTTL         // neither 0 nor between 100 ms and 10 years
	ErrBadData       = persistence.ErrBadData // not in the form that ExportData returns
)

// Errors of Backup and Restore.
var (
	ErrBadPath        = backup.ErrBadPath       // not a usable name in the backup directory
	ErrBackupNotFound = backup.ErrNotFound      // the file does not exist
	ErrNotBackup      = snapshot.ErrNotSnapshot // the file has another format
	ErrBackupCorrupt  = snapshot.ErrCorrupt     // the file is damaged or incomplete
)

// Errors of opening a standalone engine.
var (
	ErrBadConfig = mvcc.ErrBadConfig // a field of Config is invalid
	ErrLocked    = mvcc.ErrLocked    // another engine uses the directory
	ErrCorrupt   = mvcc.ErrCorrupt   // the files are damaged
)
