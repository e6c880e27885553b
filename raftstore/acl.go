package raftstore

import (
	"context"
	"crypto/sha256"
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore/datadir"
)

const (
	// aclRetry and aclRetryMax bound the pause after a proposal of prepareACL that failed.
	aclRetry    = 100 * time.Millisecond
	aclRetryMax = 10 * time.Second
)

// prepareACL limits the lives of old tokens. It then proposes a reset that offline.ResetACL has
// requested, and the first token of the configuration. It returns when all that is done, or when
// the store stops.
func (s *Store) prepareACL() {
	defer close(s.aclPrepared)
	s.fsm.LimitTokensByLog(s.logs.GetLog)
	if !s.cfg.InMemory {
		if err := s.resetACL(); err != nil {
			s.log.Error("resetting the first token", "error", err)
		}
	}
	if s.cfg.BootstrapToken != [sha256.Size]byte{} {
		s.retryACL(s.proposeConfiguredToken)
	}
}

// resetACL proposes the requested reset and its first token, if there is a request.
func (s *Store) resetACL() error {
	reset, err := datadir.ReadACLReset(s.cfg.DataDir)
	if err != nil || reset.ID == "" {
		return err
	}
	steps := []*command.Acl{{Step: command.Acl_RESET, Id: reset.ID}}
	if len(reset.Hash) > 0 {
		steps = append(steps,
			&command.Acl{Step: command.Acl_BOOTSTRAP, Id: reset.ID, Description: "from a reset", Sha256: reset.Hash})
	}
	for _, m := range steps {
		if !s.retryACL(func() error { return s.proposeACL(m) }) {
			return nil
		}
	}
	if len(reset.Hash) == 0 {
		s.log.Warn("the cluster accepts a new first token: run `konsul acl bootstrap`")
	}
	return datadir.ACLResetDone(s.cfg.DataDir)
}

// proposeConfiguredToken proposes the first token of the configuration, unless the cluster has had
// one. That includes a cluster that was reset, because it may have revoked this secret.
func (s *Store) proposeConfiguredToken() error {
	if state, _ := s.fsm.ACL(); state.Bootstrapped {
		return nil
	}
	view, _, err := s.View(s.closing, ReadOptions{}) // this node may not have applied the reset yet
	if err != nil {
		return err
	}
	var all record.Acl
	_, err = keys.Read(view, keys.ACLKey(), &all)
	view.Close()
	if err != nil || all.Bootstrapped || all.LastReset != "" {
		return err
	}
	first := &command.Acl{
		Step:        command.Acl_BOOTSTRAP,
		Id:          datadir.NewID(),
		Description: "from the configuration",
		Sha256:      s.cfg.BootstrapToken[:],
	}
	if s.Format() >= logformat.V7 {
		first.SignInKey = s.cfg.BootstrapSignInKey
	}
	return s.proposeACL(first)
}

// tokenPoll is the interval of limitTokens.
const tokenPoll = time.Second

// limitTokens makes the leader's view of the lives of tokens that of the cluster.
func (s *Store) limitTokens() {
	if !s.IsLeader() {
		return
	}
	for limits := range slices.Chunk(s.fsm.TokenLimits(), command.MaxTokenLimits) {
		m := &command.Acl{Step: command.Acl_LIMIT_TOKENS, Limits: limits}
		if _, err := s.Apply(s.closing, Own("expiry of tokens", m)); err != nil {
			s.log.Debug("proposing the expiry of tokens failed; trying again", "error", err)
			return
		}
	}
}

// proposeACL proposes a first token or a reset, which may be repeated.
func (s *Store) proposeACL(m *command.Acl) error {
	res, err := s.Apply(context.Background(), Own("first token", m))
	if err == nil && res.Code != command.Result_OK && res.Code != command.Result_ACL_BOOTSTRAPPED {
		return fmt.Errorf("%v was refused with %v", m.Step, res.Code)
	}
	return err
}

// retryACL calls propose until it succeeds, also while there is no leader or no cluster yet. It
// returns false if the store stops.
func (s *Store) retryACL(propose func() error) bool {
	pauses := sleep.Backoff{First: aclRetry, Limit: aclRetryMax}
	for round := 0; ; round++ {
		changed := s.LeaderChanges()
		err := propose()
		if err == nil {
			return true
		}
		s.log.Debug("proposing the first token or its reset failed", "error", err)
		select {
		case <-time.After(pauses.At(round)):
		case <-changed:
			round = 0
		case <-s.closing.Done():
			return false
		}
	}
}
