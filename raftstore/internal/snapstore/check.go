package snapstore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/snapshot"
)

const (
	recordFile   = "konsul.json"
	recordFormat = 1
	metaFile     = "meta.json" // of raft's store
	dataFile     = "state.bin" // of raft's store
)

// record is stored beside each snapshot: the content of raft's metadata, which has no checksum,
// and the snapshot's header. So a start need not read the snapshot to identify it.
type record struct {
	Index              uint64             `json:"index"`
	Term               uint64             `json:"term"`
	Configuration      raft.Configuration `json:"configuration"`
	ConfigurationIndex uint64             `json:"configuration_index"`
	Header             snapshot.Header    `json:"header"`
}

var (
	// ErrMetadata means that a snapshot's metadata cannot be used.
	ErrMetadata = errors.New("its metadata is damaged")
	// errContradiction: raft's metadata contradict an intact record or the data.
	errContradiction = fmt.Errorf("%w: %s does not agree with %s and %s", ErrMetadata, metaFile, recordFile, dataFile)
)

// QuickCheck checks a snapshot's metadata without reading the snapshot, and returns its header.
// The data may still be damaged; Verify checks it.
func (s *Store) QuickCheck(meta *raft.SnapshotMeta) (snapshot.Header, error) {
	var rec record
	found, err := statefile.Read(filepath.Join(s.dir, meta.ID, recordFile), recordFormat, &rec)
	if err == nil && !found {
		err = fmt.Errorf("%w: %s is missing", ErrMetadata, recordFile)
	}
	if err != nil {
		return snapshot.Header{}, err
	}
	want, err := json.Marshal(rec.Configuration)
	if err != nil {
		return snapshot.Header{}, err
	}
	have, err := json.Marshal(meta.Configuration)
	if err != nil {
		return snapshot.Header{}, err
	}
	if rec.Index != meta.Index || rec.Term != meta.Term || rec.ConfigurationIndex != meta.ConfigurationIndex ||
		!bytes.Equal(want, have) {
		return snapshot.Header{}, errContradiction
	}
	info, err := os.Stat(filepath.Join(s.dir, meta.ID, dataFile))
	if err != nil {
		return snapshot.Header{}, fmt.Errorf("%w: %w", ErrMetadata, err)
	}
	if s.plainSize(info.Size()) != meta.Size {
		return snapshot.Header{}, errContradiction
	}
	return rec.Header, nil
}

// Verify checks all of a snapshot against its checksum and returns its header. The snapshot may
// lack its record, or have a damaged one, but raft's metadata must not contradict an intact
// record: their configuration has no other checksum.
func (s *Store) Verify(meta *raft.SnapshotMeta) (snapshot.Header, error) {
	if s.dir != "" {
		if _, err := s.QuickCheck(meta); errors.Is(err, errContradiction) {
			return snapshot.Header{}, err
		}
	}
	_, rc, err := s.Open(meta.ID)
	if err != nil {
		return snapshot.Header{}, err
	}
	defer rc.Close()
	r, err := snapshot.NewReader(rc)
	if err == nil {
		_, err = io.Copy(io.Discard, rc)
	}
	if err != nil {
		return snapshot.Header{}, err
	}
	return r.Header(), nil
}

// Unlisted returns the snapshots that raft does not list because their metadata is damaged, and
// the newest index of all that it does not list, as far as known. Raft also omits snapshots that
// it may not read, which is an error here, and intact ones beyond the retention.
func (s *Store) Unlisted(list []*raft.SnapshotMeta) (ids []string, newest uint64, err error) {
	if s.dir == "" {
		return nil, 0, nil
	}
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return nil, 0, fmt.Errorf("listing snapshots: %w", err)
	}
	listed := map[string]bool{}
	for _, meta := range list {
		listed[meta.ID] = true
	}
	for _, e := range entries {
		if !e.IsDir() || listed[e.Name()] || filepath.Ext(e.Name()) == tmpSuffix {
			continue
		}
		_, damage := s.readMeta(e.Name())
		if ioerr.Fixable(damage) {
			return nil, 0, fmt.Errorf("snapshot %s: %w", e.Name(), damage)
		}
		if damage != nil {
			ids = append(ids, e.Name())
		}
		var term, index uint64
		if _, err := fmt.Sscanf(e.Name(), "%d-%d-", &term, &index); err == nil { // as raft names them
			newest = max(newest, index)
		}
	}
	return ids, newest, nil
}

// verifySlowly reads a snapshot's file against its checksum, at most rate bytes a second.
// It returns nil if it stops early, because ctx has ended or the snapshot was removed.
func (s *Store) verifySlowly(ctx context.Context, id string, rate int64) error {
	meta, f, err := s.openVerified(id)
	if err != nil {
		return err
	}
	defer f.Close() // only read
	buf := make([]byte, min(max(meta.Size, 1), 1<<20))
	for {
		n, err := f.Read(buf)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("reading %s: %w", dataFile, err)
		}
		running := sleep.For(ctx, time.Duration(n)*time.Second/time.Duration(rate)) == nil
		exists, _ := s.Has(id) // an open file would keep its disk space
		if !running || !exists {
			return nil
		}
	}
}
