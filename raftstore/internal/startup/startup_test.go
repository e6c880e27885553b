package startup

import (
	"errors"
	"io"
	"path/filepath"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// created is a data directory with a snapshot up to index 7 and nothing else.
func created(t *testing.T) Options {
	t.Helper()
	o := Options{
		DataDir:           filepath.Join(t.TempDir(), "data"),
		NodeID:            "n1",
		SyncWrites:        true,
		SegmentSize:       MinSegmentSize,
		SnapshotRetention: 1,
		Badger:            store.BadgerOptions{MemTableSize: 8 << 20},
		Logger:            hclog.NewNullLogger(),
		Fatal:             func(err error) { t.Error(err) },
	}
	if err := datadir.Make(o.DataDir); err != nil {
		t.Fatal(err)
	}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: 7, Term: 3, ConfigurationIndex: 1}
	err := Create(o, nil, meta, func(w io.Writer) error {
		s, err := snapshot.NewWriter(w, snapshot.Header{ClusterID: "c", Index: 7})
		if err != nil {
			return err
		}
		_, err = s.Close()
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return o
}

// The engine of a directory with only a snapshot is built from it.
func TestAStartFromASnapshot(t *testing.T) {
	o := created(t)
	f, from, err := Open(o, false)
	if err != nil {
		t.Fatal(err)
	}
	if !from.Restore || from.Base == nil || from.Base.Index != 7 || f.Log.Stable.Term() != 3 ||
		f.ID.ClusterID() != "c" {
		t.Errorf("origin %+v, term %d, cluster %q", from, f.Log.Stable.Term(), f.ID.ClusterID())
	}
	if _, _, err := Open(o, false); !errors.Is(err, datadir.ErrLocked) {
		t.Errorf("opened twice: %v", err)
	}
	if err := f.Close(); err != nil {
		t.Fatal(err)
	}
}

// A node with an incomplete recovery opens for another recovery only.
func TestAnIncompleteRecovery(t *testing.T) {
	o := created(t)
	f, _, err := Open(o, false)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.BeginRecovery(""), f.Close()); err != nil {
		t.Fatal(err)
	}
	if _, _, err := Open(o, false); !errors.Is(err, datadir.ErrDamaged) {
		t.Errorf("opened for a start: %v", err)
	}
	f, from, err := Open(o, true)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(f.BeginRecovery(from.Newest.ID), f.Close()); err != nil {
		t.Fatal(err)
	}
	f, _, err = Open(o, false)
	if err != nil {
		t.Fatalf("after the snapshot was complete: %v", err)
	}
	if err := f.Close(); err != nil {
		t.Error(err)
	}
}
