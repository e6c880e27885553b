package raftlog

import (
	"errors"
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/failpoint"
)

// The keys that hashicorp/raft uses.
const (
	keyCurrentTerm  = "CurrentTerm"
	keyLastVoteTerm = "LastVoteTerm"
	keyLastVoteCand = "LastVoteCand"
)

// Stable stores raft's term and vote, with two properties that raft relies on but
// does not ensure:
//
//   - A vote is one record. Raft writes the term and the candidate one after the
//     other; after a crash in between, the new term would be stored with the old
//     candidate, and raft grants a repeated request of the stored candidate without
//     checking its log. So the term stays in memory until the candidate is known,
//     and both are written at once.
//   - The term never decreases. Raft handles heartbeats outside its main goroutine,
//     so a late heartbeat of an old term could overwrite a newer one in which this
//     node has voted. Such a write fails, and raft then ends the process, which is
//     safe. Package transport makes it very unlikely.
type Stable struct {
	// Storing is the start of the write in progress.
	Storing mono.Instant

	save   func(voteRecord) error // durable on return
	logger hclog.Logger

	mu          failpoint.Mutex
	record      voteRecord
	pendingTerm uint64 // LastVoteTerm without its candidate; 0 = none
}

// ForgetHalfBootstrap resets a node to new if its term is 1 and it has no entries, no
// snapshot and no vote. Raft bootstraps by writing term 1, then the first entry; here it
// crashed in between. No leader has term 1: the first election is for term 2.
func (s *Stable) ForgetHalfBootstrap(logs *Log, snaps raft.SnapshotStore) error {
	last, err := logs.LastIndex()
	if err != nil || last > 0 || s.record != (voteRecord{Term: 1}) {
		return err
	}
	list, err := snaps.List()
	if err != nil || len(list) > 0 {
		return err
	}
	s.record.Term = 0
	return nil
}

// Term returns the current term.
func (s *Stable) Term() uint64 { return s.read().Term }

func (s *Stable) read() voteRecord {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.record
}

// GetUint64 implements raft.StableStore.
func (s *Stable) GetUint64(key []byte) (uint64, error) {
	switch string(key) {
	case keyCurrentTerm:
		return s.read().Term, nil
	case keyLastVoteTerm:
		return s.read().VoteTerm, nil
	}
	return 0, errUnknownKey(key)
}

// Get implements raft.StableStore.
func (s *Stable) Get(key []byte) ([]byte, error) {
	if string(key) != keyLastVoteCand {
		return nil, errUnknownKey(key)
	}
	return []byte(s.read().Candidate), nil
}

// SetUint64 implements raft.StableStore.
func (s *Stable) SetUint64(key []byte, term uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case string(key) == keyLastVoteTerm:
		s.pendingTerm = term
		return nil
	case string(key) != keyCurrentTerm:
		return errUnknownKey(key)
	case term < s.record.Term:
		return fmt.Errorf("term would go back from %d to %d", s.record.Term, term)
	case term == s.record.Term:
		return nil // already durable
	}
	next := s.record
	next.Term = term
	return s.storeLocked(next)
}

// Set implements raft.StableStore.
func (s *Stable) Set(key, candidate []byte) error {
	if string(key) != keyLastVoteCand {
		return errUnknownKey(key)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.pendingTerm == 0 {
		return errors.New("cannot store a vote without a term")
	}
	next := voteRecord{Term: s.record.Term, VoteTerm: s.pendingTerm, Candidate: string(candidate)}
	s.pendingTerm = 0
	return s.storeLocked(next)
}

func errUnknownKey(key []byte) error {
	return fmt.Errorf("unknown key %q: adapt raftlog.Stable to this version of hashicorp/raft", key)
}

// stablePause is the time between two attempts to write.
const stablePause = 200 * time.Millisecond

// storeLocked makes next durable. Raft panics if it cannot store its term, so storeLocked retries
// while an operator can remove the cause, such as too many open files. Meanwhile raft's main
// goroutine is blocked, as on a hung disk.
func (s *Stable) storeLocked(next voteRecord) error {
	s.Storing.Set(time.Now())
	defer s.Storing.Clear()
	err := s.save(next)
	if ioerr.Fixable(err) {
		s.logger.Error("this node does not take part in elections: its Raft term and vote cannot be stored",
			"error", ioerr.Explain(err))
		for ioerr.Fixable(err) {
			time.Sleep(stablePause)
			err = s.save(next)
		}
		s.logger.Info("the Raft term and vote can be stored again", "error", err)
	}
	if err != nil {
		return fmt.Errorf("storing the Raft term and vote: %w", err)
	}
	s.record = next
	return nil
}
