package raftlog

import (
	"fmt"

	"github.com/hashicorp/raft-wal/types"
)

// EndSegment makes the next append the last one of its file. Removed entries stay on disk until
// their whole file is removed, which can take months in a quiet cluster.
func (s *Log) EndSegment() { s.endRequested.Store(true) }

// endingFiler makes the segments obey EndSegment. raft-wal itself ends only full ones.
type endingFiler struct {
	types.SegmentFiler
	log *Log
}

// Create implements types.SegmentFiler.
func (f endingFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	return f.wrap(f.SegmentFiler.Create(info))
}

// RecoverTail implements types.SegmentFiler.
func (f endingFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.RecoverTail(info)
	if err == nil {
		_, f.log.tailIndex, err = w.Sealed()
	}
	return f.wrap(w, err)
}

func (f endingFiler) wrap(w types.SegmentWriter, err error) (types.SegmentWriter, error) {
	if err != nil {
		return nil, err
	}
	return endingWriter{w, f.log}, nil
}

type endingWriter struct {
	types.SegmentWriter
	log *Log
}

// Append implements types.SegmentWriter. raft-wal begins a new segment if this one is then sealed.
func (w endingWriter) Append(entries []types.LogEntry) error {
	if !w.log.endRequested.Load() {
		return w.SegmentWriter.Append(entries)
	}
	w.log.Flush.async = false // the seal is a second commit, and only the last may be incomplete
	if err := w.SegmentWriter.Append(entries); err != nil {
		return err
	}
	w.log.endRequested.Store(false)
	_, err := w.ForceSeal()
	if err != nil {
		// The entries are stored, so raft cannot append them again.
		w.log.fatal(fmt.Errorf("ending a file of the log: %w", err))
	}
	return err
}
