package startup

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
)

// snapshots are the snapshots that a start found.
type snapshots struct {
	meta    *raft.SnapshotMeta // the newest that is intact; nil = none
	header  snapshot.Header
	list    []*raft.SnapshotMeta // all that raft lists
	corrupt []string             // the damaged ones that are newer than meta
	why     error                // the damage in the newest of them
	newest  uint64               // the newest index, intact or not, if it can be read
}

func (s snapshots) intactIndex() uint64 {
	if s.meta == nil {
		return 0
	}
	return s.meta.Index
}

// counts returns those of the newest intact snapshot; zero if there is none.
func (s snapshots) counts() store.Counts {
	return store.Counts{Keys: s.header.Keys, Services: s.header.Services}
}

// index is the newest index of any snapshot.
func (s snapshots) index() uint64 { return max(s.newest, s.intactIndex()) }

// quickCheck checks the snapshots without reading them.
func (d *decision) quickCheck() (snapshots, error) {
	list, err := d.snapshots.List()
	if err != nil {
		return snapshots{}, fmt.Errorf("listing snapshots: %w", err)
	}
	lost, newest, err := d.snapshots.Unlisted(list)
	if err != nil {
		return snapshots{}, err
	}
	s := snapshots{list: list, corrupt: lost, newest: newest}
	if len(lost) > 0 {
		s.why = snapstore.ErrMetadata
	}
	check := d.snapshots.QuickCheck
	if d.DataDir == "" {
		check = d.snapshots.Verify
	}
	return s, s.pick(check)
}

// pick finds the newest snapshot that passes check.
func (s *snapshots) pick(check func(*raft.SnapshotMeta) (snapshot.Header, error)) error {
	s.meta, s.header = nil, snapshot.Header{}
	for _, meta := range s.list {
		s.newest = max(s.newest, meta.Index)
		h, err := check(meta)
		if errors.Is(err, statefile.ErrTooNew) || errors.Is(err, snapshot.ErrTooNew) || ioerr.Fixable(err) {
			return fmt.Errorf("snapshot %s: %w", meta.ID, err)
		}
		if err == nil {
			s.meta, s.header = meta, h
			s.corrupt = slices.DeleteFunc(s.corrupt, func(id string) bool { return id == meta.ID })
			return nil
		}
		if !slices.Contains(s.corrupt, meta.ID) {
			s.corrupt = append(s.corrupt, meta.ID)
		}
		s.why = err
	}
	return nil
}

// verify reads snapshots until one is intact, and checks that the log continues from there.
func (d *decision) verify(s snapshots) (snapshots, error) {
	if err := s.pick(d.snapshots.Verify); err != nil {
		return s, err
	}
	from := s.intactIndex()
	if len(s.corrupt) > 0 && (d.last < s.newest || d.first > from+1) {
		return s, fmt.Errorf("%w: snapshot %s is corrupt (%w) and the log does not reach back to replace it: %s",
			datadir.ErrDamaged, s.corrupt[0], s.why, datadir.RecoverySteps(d.DataDir))
	}
	if d.last > 0 && d.first > from+1 {
		return s, fmt.Errorf("%w: the log starts at %d but the newest snapshot ends at %d: %s",
			datadir.ErrDamaged, d.first, from, datadir.RecoverySteps(d.DataDir))
	}
	for _, id := range s.corrupt {
		d.Logger.Warn("a snapshot is corrupt and is quarantined; the log replaces it", "id", id, "error", s.why)
		if err := d.snapshots.Quarantine(id); err != nil {
			return s, err
		}
	}
	s.corrupt = nil
	return s, nil
}
