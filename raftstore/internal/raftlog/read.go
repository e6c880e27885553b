package raftlog

import (
	"errors"
	"fmt"
	"io/fs"

	"github.com/hashicorp/raft"
	wal "github.com/hashicorp/raft-wal"

	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// checkEnd looks for entries that raft-wal did not find, and reads the last one.
// An encryption error must be reported before raft panics at the entry, and
// before the engine is taken for damaged.
func (s *Log) checkEnd() error {
	last, err := s.LastIndex()
	if err != nil {
		return err
	}
	segment, err := lastSegment(s.Dir)
	if err == nil && segment != "" {
		err = checkTail(segment, last)
	}
	if err != nil || last == 0 {
		return err
	}
	return s.present(last)
}

// Check reads the entries from first to last.
func (s *Log) Check(first, last uint64) error {
	for i := first; i <= last; i++ {
		if err := s.present(i); err != nil {
			return err
		}
	}
	return nil
}

// present reads an entry that the log should have.
func (s *Log) present(index uint64) error {
	err := s.Stored(index, new(raft.Log))
	if errors.Is(err, raft.ErrLogNotFound) {
		return fmt.Errorf("%w: log entry %d is missing", datadir.ErrDamaged, index)
	}
	return err
}

// GetLog implements raft.LogStore.
func (s *Log) GetLog(index uint64, into *raft.Log) error {
	if s.Cache.get(index, into) {
		return nil
	}
	err := s.Stored(index, into)
	if errors.Is(err, raft.ErrLogNotFound) && s.link(index, into) {
		return nil
	}
	if err == nil || !errors.Is(err, datadir.ErrDamaged) {
		return err
	}
	if index <= s.Covered() {
		// A follower that needs this entry gets the snapshot.
		s.Logger.Warn("an old log entry cannot be read; the snapshot replaces it", "index", index, "error", err)
		return raft.ErrLogNotFound
	}
	s.Damaged(index, err)
	return err
}

// link supplies the entry before the log's first one if a snapshot ends there. Raft needs only
// its term, to compare it with the leader's. It never sends this entry: that would need the
// entry before it, which is gone too.
func (s *Log) link(index uint64, into *raft.Log) bool {
	if first, err := s.FirstIndex(); err != nil || index < 2 || first != index+1 {
		return false
	}
	if sent := s.sentLink.Load(); sent != nil && sent.Index == index {
		*into = *sent
		return true
	}
	if s.Covered() != index {
		return false
	}
	*into = raft.Log{Index: index, Term: s.SnapshotTerm(index), Type: raft.LogNoop}
	return into.Term > 0
}

// Stored reads an entry from the disk. ErrDamaged means that it differs from the entry that was
// written.
func (s *Log) Stored(index uint64, into *raft.Log) (err error) {
	defer func() {
		if p := recover(); p != nil { // raft-wal does not check lengths and may panic
			err = fmt.Errorf("%w: log entry %d: %v", datadir.ErrDamaged, index, p)
		}
	}()
	*into = raft.Log{}
	// raft-wal still returns entries that were removed from the beginning of its last segment.
	// After a snapshot was installed, no other node may have them.
	if first, err := s.FirstIndex(); err != nil {
		return err
	} else if index < first {
		return raft.ErrLogNotFound // raft compares with ==
	}
	err = s.raw().GetLog(index, into)
	switch {
	case isDamage(err):
		return fmt.Errorf("%w: log entry %d: %w", datadir.ErrDamaged, index, err)
	case err != nil || s.Dir == "":
		return err
	}
	if err := checkSum(into, index); err != nil {
		return err
	}
	return s.sealer.open(into)
}

// isDamage reports whether an error of reading an entry means that the entry is lost. Any error
// counts, also an I/O error, unless it has a known other cause: raft-wal decodes an entry before
// its checksum is verified, so damaged bytes can cause any error.
func isDamage(err error) bool {
	if err == nil || errors.Is(err, raft.ErrLogNotFound) {
		return false
	}
	isClosed := errors.Is(err, wal.ErrClosed) || errors.Is(err, fs.ErrClosed)
	return !isClosed && !ioerr.Fixable(err)
}

// TermOf returns the term of an entry, 0 if the log does not have it.
func (s *Log) TermOf(index uint64) uint64 {
	if term, _, ok := s.Cache.head(index); ok {
		return term
	}
	var l raft.Log
	if index == 0 || s.GetLog(index, &l) != nil {
		return 0
	}
	return l.Term
}

// LastApplicable returns the largest index, at most commit, that the state machine receives. Raft
// does not pass it no-ops and barriers, so a reader must not wait for those. Every entry up to
// commit must be final. published returns the state machine's published index.
func (s *Log) LastApplicable(commit uint64, published func() uint64) (uint64, error) {
	for i := commit; i > 0; i-- {
		_, kind, ok := s.Cache.head(i)
		if !ok {
			var l raft.Log
			err := s.Stored(i, &l)
			if errors.Is(err, raft.ErrLogNotFound) {
				// Compacted: a snapshot covers it, so everything that the state
				// machine receives up to here is published.
				return min(i, published()), nil
			}
			if err != nil {
				return 0, fmt.Errorf("reading log entry %d: %w", i, err)
			}
			kind = l.Type
		}
		if kind == raft.LogCommand || kind == raft.LogConfiguration {
			return i, nil
		}
	}
	return 0, nil
}
