package datadir

import "errors"

// The errors of a data directory and of its content. Package raftstore has them under the same
// names.
var (
	// ErrDamaged: the data on disk cannot be used. The text has the cause and the recovery steps.
	ErrDamaged = errors.New("data directory is damaged")
	// ErrLocked: another process uses the data directory.
	ErrLocked = errors.New("data directory is in use")
	// ErrWrongOwner: a node was given the directory of an embedded store, or the reverse.
	ErrWrongOwner = errors.New("data directory belongs to another program")
	// ErrDiskFull: the disk has less free space than the operation needs.
	ErrDiskFull = errors.New("disk is full")
	// ErrBadConfig: an option cannot be honoured.
	ErrBadConfig = errors.New("bad configuration")
	// ErrWrongCluster: this node belongs to another cluster.
	ErrWrongCluster = errors.New("node belongs to another cluster")
)
