package raftlog

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft-wal/types"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/raftstore/datadir"
)

const (
	walMetaFile   = datadir.LogStateFile
	walMetaFormat = logformat.First // datadir.CheckFormat refuses lower formats
)

// walMeta stores raft-wal's record of its segments in a small file with a checksum. raft-wal itself
// uses bbolt, which has no checksum over its data.
type walMeta struct {
	mu   sync.Mutex
	path string
}

type walRecord struct {
	State types.PersistentState `json:"segments"`
}

var _ types.MetaStore = (*walMeta)(nil)

// Load implements types.MetaStore.
func (m *walMeta) Load(dir string) (types.PersistentState, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.path = filepath.Join(dir, walMetaFile)
	if err := statefile.Sweep(dir); err != nil {
		return types.PersistentState{}, err
	}
	var rec walRecord
	found, err := statefile.Read(m.path, walMetaFormat, &rec)
	if err != nil {
		return types.PersistentState{}, err
	}
	if !found {
		// Raft-wal would treat the segments as leftovers and remove them.
		segments, err := filesys.Glob(dir, "*.wal")
		if err != nil {
			return types.PersistentState{}, err
		}
		if len(segments) > 0 {
			return types.PersistentState{}, fmt.Errorf("%w: %s is missing, but %s is there",
				statefile.ErrDamaged, m.path, segments[0])
		}
	}
	return rec.State, nil
}

// CommitState implements types.MetaStore; durable on return.
func (m *walMeta) CommitState(s types.PersistentState) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.path == "" {
		return errors.New("the log's state was not loaded")
	}
	return statefile.Write(m.path, walMetaFormat, walRecord{State: s})
}

// GetStable implements types.MetaStore. It has no caller: Stable has the term and the vote.
func (m *walMeta) GetStable([]byte) ([]byte, error) { return nil, errors.ErrUnsupported }

// SetStable implements types.MetaStore; see GetStable.
func (m *walMeta) SetStable(_, _ []byte) error { return errors.ErrUnsupported }

// Close implements types.MetaStore.
func (m *walMeta) Close() error { return nil }
