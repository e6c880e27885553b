package raftlog

import (
	"sync"

	"github.com/hashicorp/raft-wal/types"
)

// raft-wal reads a full segment through the writer that has filled it, until the next start. That
// writer keeps its buffer, which is as large as its largest batch. A log of 8 GB could so take
// 500 MB of memory. This file replaces such a writer by a reader, as a start would.

// releasingFiler releases the writer of each segment when the next one begins. raft-wal creates one
// segment at a time, and appends to none meanwhile.
type releasingFiler struct {
	types.SegmentFiler
	tail *releasable // nil before the first segment
}

// Create implements types.SegmentFiler.
func (f *releasingFiler) Create(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.Create(info)
	if err != nil {
		return nil, err
	}
	if f.tail != nil {
		f.tail.release(f.SegmentFiler)
	}
	f.tail = &releasable{SegmentWriter: w, info: info}
	return f.tail, nil
}

// RecoverTail implements types.SegmentFiler.
func (f *releasingFiler) RecoverTail(info types.SegmentInfo) (types.SegmentWriter, error) {
	w, err := f.SegmentFiler.RecoverTail(info)
	if err != nil {
		return nil, err
	}
	f.tail = &releasable{SegmentWriter: w, info: info}
	return f.tail, nil
}

// releasable is a segment whose writer may be replaced while other goroutines read it. Only the
// methods below can run during release.
type releasable struct {
	types.SegmentWriter
	info   types.SegmentInfo
	mu     sync.RWMutex
	closed bool
}

// release replaces the writer of a sealed segment. After an error the writer stays, which costs
// only its memory.
func (r *releasable) release(files types.SegmentFiler) {
	r.mu.Lock()
	defer r.mu.Unlock()
	writer := r.SegmentWriter
	sealed, indexStart, err := writer.Sealed()
	if r.closed || !sealed || err != nil {
		return // a truncation has removed the segment
	}
	info := r.info
	info.IndexStart = indexStart
	info.MaxIndex = writer.LastIndex()
	reader, err := files.Open(info)
	if err != nil {
		return
	}
	r.SegmentWriter = sealedSegment{reader, info}
	_ = writer.Close() // raft-wal has synced the segment before it recorded the next one
}

// GetLog implements types.SegmentReader.
func (r *releasable) GetLog(index uint64) (*types.PooledBuffer, error) {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.SegmentWriter.GetLog(index)
}

// LastIndex implements types.SegmentWriter.
func (r *releasable) LastIndex() uint64 {
	r.mu.RLock()
	defer r.mu.RUnlock()
	return r.SegmentWriter.LastIndex()
}

// Close implements io.Closer.
func (r *releasable) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	return r.SegmentWriter.Close()
}

// sealedSegment is the reader of a segment in the place of its writer.
type sealedSegment struct {
	types.SegmentReader
	info types.SegmentInfo
}

func (sealedSegment) Append([]types.LogEntry) error   { return types.ErrSealed }
func (s sealedSegment) Sealed() (bool, uint64, error) { return true, s.info.IndexStart, nil }
func (s sealedSegment) ForceSeal() (uint64, error)    { return s.info.IndexStart, nil }
func (s sealedSegment) LastIndex() uint64             { return s.info.MaxIndex }
