package raftlog

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/ioerr"
)

// The keys that hashicorp/raft uses, and the one that stores its vote here.
var (
	keyCurrentTerm  = []byte("CurrentTerm")
	keyLastVoteTerm = []byte("LastVoteTerm")
	keyLastVoteCand = []byte("LastVoteCand")
	keyVote         = []byte("konsul.vote")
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
	// live returns the underlying store, which changes when the log is reopened.
	live func() raft.StableStore

	// Logger receives the errors of writes that are retried. If it is nil, no write is retried.
	Logger hclog.Logger

	mu          sync.Mutex
	term        uint64
	pendingTerm uint64 // LastVoteTerm without its candidate; 0 = none
}

// NewStable reads the term and the vote that are stored beside the log.
func NewStable(logs *Log) (*Stable, error) {
	return newStable(func() raft.StableStore { return logs.raw() })
}

func newStable(live func() raft.StableStore) (*Stable, error) {
	term, err := live().GetUint64(keyCurrentTerm)
	if err != nil && err.Error() != notFoundText {
		return nil, fmt.Errorf("reading current term: %w", err)
	}
	return &Stable{live: live, term: term}, nil
}

// ForgetHalfBootstrap resets a node to new if its term is 1 and it has no entries, no
// snapshot and no vote. Raft bootstraps by writing term 1, then the first entry; here it
// crashed in between. No leader has term 1: the first election is for term 2.
func (s *Stable) ForgetHalfBootstrap(logs *Log, snaps raft.SnapshotStore) error {
	last, err := logs.LastIndex()
	if err != nil || last > 0 || s.term != 1 {
		return err
	}
	list, err := snaps.List()
	if err != nil || len(list) > 0 {
		return err
	}
	if term, _, err := s.vote(); err != nil || term > 0 {
		return err
	}
	s.term = 0
	return nil
}

// notFoundText is the error text of raft's stores for an absent key.
const notFoundText = "not found"

// Term returns the current term.
func (s *Stable) Term() uint64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.term
}

// SetUint64 implements raft.StableStore.
func (s *Stable) SetUint64(key []byte, val uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case bytes.Equal(key, keyLastVoteTerm):
		s.pendingTerm = val
		return nil
	case bytes.Equal(key, keyCurrentTerm):
		if val < s.term {
			return fmt.Errorf("term would go back from %d to %d", s.term, val)
		}
		if val == s.term {
			return nil // already durable
		}
		if err := s.write(func() error { return s.live().SetUint64(key, val) }); err != nil {
			return err
		}
		s.term = val
		return nil
	}
	return s.live().SetUint64(key, val)
}

// Set implements raft.StableStore.
func (s *Stable) Set(key, val []byte) error {
	if !bytes.Equal(key, keyLastVoteCand) {
		return s.live().Set(key, val)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	term := s.pendingTerm
	if term == 0 {
		return fmt.Errorf("cannot store a vote without a term")
	}
	vote := append(binary.BigEndian.AppendUint64(nil, term), val...)
	if err := s.write(func() error { return s.live().Set(keyVote, vote) }); err != nil {
		return err
	}
	s.pendingTerm = 0
	return nil
}

// stablePause is the time between two attempts to write.
const stablePause = 200 * time.Millisecond

// write retries do while it fails for a reason that an operator can remove, such as too many
// open files: raft panics if it cannot store its term. Meanwhile raft's main goroutine is
// blocked, as on a hung disk.
func (s *Stable) write(do func() error) error {
	for said := false; ; time.Sleep(stablePause) {
		err := do()
		if s.Logger == nil || !ioerr.Fixable(err) {
			if said {
				s.Logger.Info("the Raft term and vote can be stored again", "error", err)
			}
			return err
		}
		if !said {
			said = true
			s.Logger.Error("this node does not take part in elections: its Raft term and vote cannot be stored", "error", ioerr.Explain(err))
		}
	}
}

// GetUint64 implements raft.StableStore.
func (s *Stable) GetUint64(key []byte) (uint64, error) {
	switch {
	case bytes.Equal(key, keyCurrentTerm):
		s.mu.Lock()
		defer s.mu.Unlock()
		return s.term, nil
	case !bytes.Equal(key, keyLastVoteTerm):
		return s.live().GetUint64(key)
	}
	term, _, err := s.vote()
	return term, err
}

// Get implements raft.StableStore.
func (s *Stable) Get(key []byte) ([]byte, error) {
	if !bytes.Equal(key, keyLastVoteCand) {
		return s.live().Get(key)
	}
	_, cand, err := s.vote()
	return cand, err
}

func (s *Stable) vote() (term uint64, candidate []byte, err error) {
	b, err := s.live().Get(keyVote)
	if err != nil && err.Error() != notFoundText {
		return 0, nil, err
	}
	if len(b) < 8 {
		return 0, nil, nil
	}
	return binary.BigEndian.Uint64(b), b[8:], nil
}
