package snapstore

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/disk/writeback"
	"github.com/neogan74/konsul/internal/snapshot"
)

// headLen is enough of a snapshot to read its header.
const headLen = 80 << 10

// sink is a snapshot being written.
type sink struct {
	raft.SnapshotSink
	store  *Store
	cipher io.WriteCloser // encrypts the data for SnapshotSink; nil without keys
	record record
	head   []byte // the first bytes that were written
	done   bool
	// data is the file that SnapshotSink writes, back starts its writeback; nil in memory.
	data *os.File
	back *writeback.Pacer
}

// Create implements raft.SnapshotStore.
func (s *Store) Create(
	version raft.SnapshotVersion, index, term uint64, conf raft.Configuration, confIndex uint64, trans raft.Transport,
) (raft.SnapshotSink, error) {
	if err := s.makeDir(); err != nil { // someone may have deleted it with the snapshots
		return nil, fmt.Errorf("making snapshot: %w", err)
	}
	term, err := s.orderedTerm(index, term)
	if err != nil {
		return nil, err
	}
	// Raft names a snapshot by term, index and millisecond. A second one with that name would fail.
	if since, ok := s.created.Since(); ok {
		time.Sleep(time.Millisecond - since)
	}
	inner, err := s.SnapshotStore.Create(version, index, term, conf, confIndex, trans)
	s.created.Set(time.Now())
	if err != nil {
		return nil, err
	}
	k := &sink{SnapshotSink: inner, store: s, record: record{
		Index: index, Term: term, Configuration: conf, ConfigurationIndex: confIndex,
	}}
	if s.dir == "" {
		return k, nil
	}
	k.data, err = os.OpenFile(filepath.Join(k.tmp(), dataFile), os.O_WRONLY, 0)
	if err != nil {
		return nil, errors.Join(fmt.Errorf("making snapshot: %w", err), k.Cancel())
	}
	k.back = writeback.NewPacer(k.data)
	if s.keys != nil {
		k.cipher, err = s.keys.Writer(inner)
		if err != nil {
			return nil, errors.Join(err, k.Cancel())
		}
	}
	return k, nil
}

// orderedTerm returns the term under which to store a new snapshot, so that raft's store, which
// sorts by term first, lists it as the newest. That is the given term, except after two leaders
// have fast-forwarded and until an entry of a later term is applied: a snapshot at the same index
// then takes the later term, and one at a higher index is refused.
func (s *Store) orderedTerm(index, term uint64) (uint64, error) {
	list, err := s.listTrusted()
	if err != nil {
		return 0, fmt.Errorf("listing snapshots: %w", err)
	}
	if len(list) == 0 || list[0].Term <= term || list[0].Index > index {
		return term, nil
	}
	if list[0].Index == index {
		return list[0].Term, nil
	}
	return 0, fmt.Errorf("refusing a snapshot at index %d of term %d: the one at index %d has the later term %d",
		index, term, list[0].Index, list[0].Term)
}

// Write implements io.Writer.
func (k *sink) Write(b []byte) (int, error) {
	if k.store.diskFull != nil {
		if err := k.store.diskFull(); err != nil {
			return 0, err // the engine needs the remaining space
		}
	}
	w := io.Writer(k.SnapshotSink)
	if k.cipher != nil {
		w = k.cipher
	}
	if k.back != nil {
		k.back.Reserve(len(b))
	}
	n, err := w.Write(b)
	if err == nil && k.back != nil {
		err = k.back.Grown(n)
	}
	if missing := headLen - len(k.head); missing > 0 && n > 0 {
		k.head = append(k.head, b[:min(n, missing)]...)
	}
	return n, err
}

// Close finalises the snapshot. Raft truncates its log after it.
func (k *sink) Close() error {
	if k.done {
		return nil
	}
	k.done = true
	if k.data != nil {
		defer k.data.Close() // SnapshotSink writes through its own handle
		err := k.writeRecord()
		if err == nil && k.cipher != nil {
			err = k.cipher.Close() // writes the end of the file
		}
		if err == nil {
			err = filesys.Sync(k.tmp()) // raft's store syncs the files and the parent only
		}
		if err != nil {
			_ = k.SnapshotSink.Cancel()
			k.remove()
			return err
		}
	}
	if err := k.SnapshotSink.Close(); err != nil {
		k.remove()
		return err
	}
	k.store.noteNewest()
	return nil
}

// writeRecord writes the record of a snapshot that is about to be finished.
func (k *sink) writeRecord() error {
	r, err := snapshot.NewReader(bytes.NewReader(k.head))
	if errors.Is(err, snapshot.ErrNotSnapshot) {
		return nil // not in Konsul's format; no start will use it
	}
	if err != nil {
		return fmt.Errorf("reading the header of a new snapshot: %w", err)
	}
	k.record.Header = r.Header()
	return statefile.Write(filepath.Join(k.tmp(), recordFile), recordFormat, k.record)
}

// Cancel implements raft.SnapshotSink.
func (k *sink) Cancel() error {
	if k.done {
		return nil
	}
	k.done = true
	if k.data != nil {
		defer k.data.Close()
	}
	err := k.SnapshotSink.Cancel()
	k.remove() // raft's store does not remove it if the last bytes did not fit on the disk
	return err
}

func (k *sink) tmp() string { return filepath.Join(k.store.dir, k.ID()+tmpSuffix) }

func (k *sink) remove() {
	if k.store.dir == "" {
		return
	}
	if err := os.RemoveAll(k.tmp()); err != nil {
		k.store.log.Warn("cannot remove an unfinished snapshot", "error", err)
	}
}
