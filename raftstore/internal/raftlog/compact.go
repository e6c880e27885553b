package raftlog

import "github.com/hashicorp/raft"

// DeleteRange implements raft.LogStore. After a snapshot raft removes the beginning of the log,
// whatever its followers need. Here that removal stops at the entries that Hooks.Keep retains, and
// Compact completes it later.
func (s lazyLog) DeleteRange(from, to uint64) error {
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	if from > first || to >= last { // a conflicting suffix, or the log before a received snapshot
		return s.Log.DeleteRange(from, to)
	}
	s.compactTo.Store(to)
	return s.Compact()
}

// Compact removes the entries that raft wanted to remove after its last snapshot, as far as
// Hooks.Keep allows it now.
func (s *Log) Compact() error {
	wanted := s.compactTo.Load()
	if wanted == 0 {
		return nil
	}
	first, err := s.FirstIndex()
	if err != nil {
		return err
	}
	keep := s.Keep(first, wanted)
	if keep == wanted {
		s.compactTo.CompareAndSwap(wanted, 0)
	}
	if first == 0 || keep <= first {
		return nil
	}
	return s.DeleteRange(first, keep) // leaves the entry at keep
}

// SendingSnapshot records the last entry of a snapshot that a follower gets. If the log begins
// right after that entry, as it does after a restore, the next message to the follower still needs
// its term. By then newer snapshots may have replaced this one.
func (s *Log) SendingSnapshot(index, term uint64) {
	if first, err := s.FirstIndex(); err == nil && first == index+1 {
		s.sentLink.Store(&raft.Log{Index: index, Term: term, Type: raft.LogNoop})
	}
}
