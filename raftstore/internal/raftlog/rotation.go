package raftlog

import (
	"bytes"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft-wal/segment"
	"github.com/hashicorp/raft-wal/types"

	"github.com/neogan74/konsul/internal/disk/filesys"
)

// raft-wal ends a segment in two steps: it appends an index, and then records the next segment in
// its state. After a crash between them it finds a last segment with an index, and refuses every
// append. It does so even if the batch with the index is torn.

// repairSealedTail completes the second step, or removes a torn batch. indexStart is the offset of
// the index. The log must be closed.
func repairSealedTail(dir string, indexStart uint64) error {
	meta := new(walMeta)
	state, err := meta.Load(dir)
	if err != nil {
		return err
	}
	tail := &state.Segments[len(state.Segments)-1]
	path := filepath.Join(dir, segment.FileName(*tail))
	b, err := filesys.ReadWritten(path)
	if err != nil {
		return err
	}
	end, entries := readableEnd(b)
	last := tail.BaseIndex + entries - 1
	if indexStart > uint64(end) {
		if err := checkTail(path, last); err != nil {
			return err
		}
		return zero(path, end, len(bytes.TrimRight(b[end:], "\x00")))
	}
	if err := filesys.Sync(path); err != nil {
		return err
	}
	tail.SealTime = time.Now()
	tail.MaxIndex = last
	tail.IndexStart = indexStart
	state.Segments = append(state.Segments, types.SegmentInfo{ // raft-wal creates the missing file
		ID: state.NextSegmentID, BaseIndex: last + 1, MinIndex: last + 1,
		Codec: tail.Codec, SizeLimit: tail.SizeLimit, CreateTime: time.Now(),
	})
	state.NextSegmentID++
	return meta.CommitState(state)
}
