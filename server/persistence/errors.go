package persistence

import (
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/engineapi"
)

// Errors of all Engines. Test for them with errors.Is.
var (
	ErrKeyNotFound     = mvcc.ErrKeyNotFound         // "key not found"
	ErrServiceNotFound = registry.ErrServiceNotFound // "service not found"
	ErrServiceExpired  = registry.ErrServiceExpired  // "service expired"
	ErrTxDone          = engineapi.ErrTxDone         // the transaction has ended
	ErrClosed          = mvcc.ErrClosed              // the Engine or its node is closed
)

// Errors of a store that cannot serve a valid call.
var (
	// ErrOutcomeUnknown means that a write may have taken effect, or may do so later, for example
	// because the leader failed before it responded, or the disk did not respond in time.
	ErrOutcomeUnknown = raftstore.ErrOutcomeUnknown
	// ErrUnavailable means that the call has had no effect and may be repeated. The text has the
	// reason, such as a missing leader or an overload.
	ErrUnavailable = engineapi.ErrUnavailable
	// ErrDiskFull means that a disk has too little free space. The call has had no effect.
	ErrDiskFull = raftstore.ErrDiskFull
	// ErrCorrupt, "Corruption detected", means that files are damaged. If a method of an embedded
	// Engine returns it, close the Engine and open it again. If that fails too, restore a backup.
	ErrCorrupt = engineapi.ErrCorrupt
)

// Errors for invalid arguments. The call has changed nothing.
var (
	ErrEmptyKey      = keys.ErrEmptyKey
	ErrKeyTooLong    = keys.ErrKeyTooLong    // see MaxKeyLen
	ErrValueTooLarge = keys.ErrValueTooLarge // see MaxValueLen
	ErrTooManyOps    = keys.ErrTooManyOps    // see MaxOps
	ErrEntryTooLarge = keys.ErrEntryTooLarge // see MaxEntryBytes
	ErrBadName       = keys.ErrBadName       // not 1 to 128 printable bytes without a slash
	ErrBadTTL        = keys.ErrBadTTL        // neither 0 nor between 100 ms and 10 years
	ErrBadData       = engineapi.ErrBadData  // not in the form that ExportData returns
)

// Errors of Backup and Restore.
var (
	ErrBadPath        = backup.ErrBadPath       // not a usable name in the backup directory
	ErrBackupNotFound = backup.ErrNotFound      // the file does not exist
	ErrNotBackup      = snapshot.ErrNotSnapshot // the file has another format
	ErrBackupCorrupt  = snapshot.ErrCorrupt     // the file is damaged or incomplete
)

// Errors of opening an embedded store.
var (
	ErrBadConfig     = mvcc.ErrBadConfig     // a field of Config is invalid
	ErrLocked        = mvcc.ErrLocked        // another Engine uses the directory
	ErrNodeDirectory = datadir.ErrWrongOwner // the directory is a node's; it is unchanged
)
