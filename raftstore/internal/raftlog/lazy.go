package raftlog

import (
	"errors"
	"fmt"
	"iter"

	"github.com/hashicorp/raft"
)

const (
	// lazyBytes is the largest data that raft itself keeps in memory. Raft queues up to 128
	// batches of Config.MaxAppendEntries for the state machine: 64 MiB of such entries.
	lazyBytes = 1 << 10
	// ApplyBytes bounds the entries of a batch that are in memory while they are applied.
	ApplyBytes = 8 << 20
)

// lazyLog is the log that raft reads. Raft reads hundreds of entries at a time, for each lagging
// follower and for the state machine, and limits their number, not their bytes. So it gets a
// placeholder for the data of a large command, and Loaded reads the data when the entry is sent or
// applied. Only raft may read it; everything else reads the Log.
//
// A placeholder that bypasses Loaded does no harm: StoreLogs rejects it, on followers too, and the
// state machine cannot decode it.
type lazyLog struct{ *Log }

// ForRaft returns the log as raft may read it.
func (s *Log) ForRaft() raft.LogStore { return lazyLog{s} }

// placeholder replaces data that is in the log. No command is that short.
const placeholder = "\xc2"

var errPlaceholder = errors.New("cannot store a log entry without its data")

func isPlaceholder(l *raft.Log) bool {
	return l.Type == raft.LogCommand && string(l.Data) == placeholder
}

// GetLog implements raft.LogStore.
func (s lazyLog) GetLog(index uint64, into *raft.Log) error {
	if err := s.Log.GetLog(index, into); err != nil {
		return err
	}
	if into.Type == raft.LogCommand && len(into.Data) > lazyBytes {
		into.Data = []byte(placeholder)
	}
	return nil
}

// Loaded yields the entries that raft read, complete, in parts of at most limit bytes; a larger
// entry is a part of its own. It stops at an error: the data is gone, or the index now has another
// entry.
func (s *Log) Loaded(entries []*raft.Log, limit int) iter.Seq2[[]*raft.Log, error] {
	return func(yield func([]*raft.Log, error) bool) {
		part := make([]*raft.Log, 0, len(entries))
		size := 0
		for i, e := range entries {
			l, err := s.load(e)
			if err != nil {
				if len(part) == 0 || yield(part, nil) {
					yield(nil, err)
				}
				return
			}
			if size > 0 && size+Cost(l) > limit {
				if !yield(part, nil) {
					return
				}
				part = make([]*raft.Log, 0, len(entries)-i)
				size = 0
			}
			part = append(part, l)
			size = size + Cost(l)
		}
		if len(part) > 0 {
			yield(part, nil)
		}
	}
}

// load returns l with its data. It does not change l, which raft keeps.
func (s *Log) load(l *raft.Log) (*raft.Log, error) {
	if !isPlaceholder(l) {
		return l, nil
	}
	full := new(raft.Log)
	if err := s.GetLog(l.Index, full); err != nil {
		return nil, fmt.Errorf("reading log entry %d: %w", l.Index, err)
	}
	if full.Term != l.Term { // the log was truncated and continued with another leader's entries
		return nil, fmt.Errorf("reading log entry %d: it now has term %d, not %d", l.Index, full.Term, l.Term)
	}
	return full, nil
}
