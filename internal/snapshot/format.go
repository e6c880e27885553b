// Package snapshot implements the file format of Konsul's states: Raft snapshots, backups and
// snapshots over HTTP. It reads and writes streams in constant memory and does not depend on
// the engine: it handles keys, versions and values. "The snapshot file" in
// internal/backup/DESIGN.md shows the layout.
package snapshot

import (
	"bytes"
	"errors"
	"fmt"
)

// Limits of the format. A reader checks each of them before it allocates, so a malicious file
// costs at most about two blocks of memory.
const (
	// MaxKeyLen and MaxValueLen bound one record, in bytes of stored key and value.
	MaxKeyLen   = 8 << 10
	MaxValueLen = 2 << 20

	// blockTarget is the size at which the writer closes a block: large enough for zstd to find
	// repetitions, small enough to keep in memory.
	blockTarget = 256 << 10
	// incrementTarget is the same for an increment; Merge reads many of them at once.
	incrementTarget = 64 << 10
	// maxBlockLen bounds a block: one target and one record.
	maxBlockLen = blockTarget + MaxKeyLen + MaxValueLen + 64
	// maxPackedLen bounds a block as stored, including the frame's overhead for raw blocks.
	maxPackedLen = maxBlockLen + 16 + 3*(maxBlockLen/rawBlockLen+1)
	// maxHeaderLen bounds the header message.
	maxHeaderLen = 64 << 10

	fixedHeader = 14 // magic, version, length

	// MaxHeaderBytes is enough to see the whole header of any file.
	MaxHeaderBytes = fixedHeader + maxHeaderLen

	frameBlock  = 1
	frameFooter = 2

	flagDeleted = 1
)

var magic = [8]byte{'K', 'O', 'N', 'S', 'N', 'A', 'P', 0}

// HasMagic reports whether b begins like a snapshot.
func HasMagic(b []byte) bool { return bytes.HasPrefix(b, magic[:]) }

var (
	// ErrNotSnapshot means that the input does not begin like a snapshot.
	ErrNotSnapshot = errors.New("not a konsul snapshot")
	// ErrTooNew means that this program does not know the format version.
	ErrTooNew = errors.New("snapshot format is too new for this version")
	// ErrCorrupt means that the input is damaged or truncated. It is wrapped with the position.
	ErrCorrupt = errors.New("snapshot is corrupt")
)

// Header describes a snapshot. It is at the start of the file; Footer has the figures that are
// known only at the end.
type Header struct {
	ClusterID string
	// Index is the version whose state the snapshot holds.
	Index uint64
	// Since, if not 0, makes the file an increment: the records that changed
	// after Since, deletions included.
	Since uint64
	// Scope, if not empty, limits that to the keys with this prefix. Of the other keys the
	// increment has all that exist, so a key that it lacks was deleted.
	Scope string
	// Marker and SinceMarker belong to the states at Index and at Since. Only backups need them.
	// The tags are the names under which a node stores a Header beside its Raft snapshots.
	Marker      Marker `json:"Mark"`
	SinceMarker Marker `json:"SinceMark"`
	// Timeline is 0 until the cluster finds backups of a copy of itself, and random afterwards.
	Timeline uint32
	// CreatedAt is in nanoseconds since 1970, by the writer's own clock.
	CreatedAt int64
	// Keys and Services count user keys and services at Index.
	Keys, Services uint64
	// Format is the format of the log whose state this is; 0 is written as logformat.First.
	// A version that does not know it refuses the file.
	Format uint32
}

// sinceOf returns the index above which the version of a key must be.
func (h *Header) sinceOf(key []byte) uint64 {
	if bytes.HasPrefix(key, []byte(h.Scope)) {
		return h.Since
	}
	return 0
}

// Record is one key at its newest version at or below Header.Index. Records
// come in strictly ascending order of Key.
type Record struct {
	Key, Value []byte
	Version    uint64
	// Deleted marks a deletion; only in increments.
	Deleted bool
}

// Footer is the end of a snapshot file.
type Footer struct {
	// Records is the number of records; Bytes is the total size of their keys and values.
	Records, Bytes uint64
	// Sum is the SHA-256 of every byte of the file before it, and FileSum that of the whole file.
	Sum, FileSum [32]byte
	// Size is the size of the file in bytes.
	Size int64
}

func corrupt(where string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(where, args...))
}
