package raftstore

import (
	"context"
	"crypto/sha256"
	"slices"
	"time"

	"github.com/neogan74/konsul/fsm/command"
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
	wasReset := false
	if !s.cfg.InMemory {
		id, err := datadir.ACLReset(s.cfg.DataDir)
		if err == nil && id != "" {
			wasReset = s.proposeACL(&command.Acl{Step: command.Acl_RESET, Id: id}, true)
			if !wasReset {
				return
			}
			s.log.Warn("the cluster accepts a new first token: " +
				"run `konsul acl bootstrap`, unless acl.bootstrap_token_file is set")
			err = datadir.ACLResetDone(s.cfg.DataDir)
		}
		if err != nil {
			s.log.Error("resetting the first token", "error", err)
		}
	}
	if s.cfg.BootstrapToken == [sha256.Size]byte{} {
		return
	}
	first := &command.Acl{
		Step:        command.Acl_BOOTSTRAP,
		Id:          datadir.NewID(),
		Description: "from the configuration",
		Sha256:      s.cfg.BootstrapToken[:],
	}
	// A follower may not have applied its own reset yet, so its state does not count after one.
	s.proposeACL(first, wasReset)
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

// proposeACL proposes a command until it is applied, also while there is no leader or no cluster
// yet. The command may be repeated. Without force, it ends as soon as this node sees a first token.
// It returns false if the store stops.
func (s *Store) proposeACL(m *command.Acl, force bool) bool {
	for pause := aclRetry; ; pause = min(2*pause, aclRetryMax) {
		state, _ := s.fsm.ACL()
		if state.Bootstrapped && !force {
			return true
		}
		changed := s.LeaderChanges()
		res, err := s.Apply(context.Background(), Own("first token", m))
		switch {
		case err != nil:
			s.log.Debug("proposing the first token or its reset failed", "step", m.Step, "error", err)
		case res.Code == command.Result_OK, res.Code == command.Result_ACL_BOOTSTRAPPED:
			return true
		}
		select {
		case <-time.After(pause):
		case <-changed:
			pause = aclRetry
		case <-s.closing.Done():
			return false
		}
	}
}
