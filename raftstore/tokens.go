package raftstore

import (
	"fmt"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// RequiredTokens reports whether tokens protected this node's data before this start. If the
// directory does not say so, it assumes that for all data that has tokens.
func (n *node) RequiredTokens() bool {
	if recorded := n.id.Tokens(); recorded != datadir.TokensUnknown {
		return recorded == datadir.TokensRequired
	}
	// After a crash, the first token may be only in the log. The state comes second, because it has
	// the entries that Raft applies and removes meanwhile.
	for i, last := n.db.Published()+1, n.raft.LastIndex(); i <= last; i++ {
		var l raft.Log
		if n.logs.GetLog(i, &l) != nil || l.Type != raft.LogCommand {
			continue
		}
		if e, err := command.Decode(l.Data); err == nil && e.Type == command.Type_TYPE_ACL {
			return true
		}
	}
	state, _ := n.fsm.ACL()
	return state.Bootstrapped || state.TokenCount() > 0
}

// RecordTokens sets the result of RequiredTokens for the next start.
func (n *node) RecordTokens(required bool) error {
	now := datadir.TokensOff
	if required {
		now = datadir.TokensRequired
	}
	err := n.id.SetTokens(now)
	if err == nil {
		return nil
	}
	err = fmt.Errorf("recording whether this node requires tokens: %w", err)
	if n.id.Tokens() != datadir.TokensUnknown {
		return err
	}
	// A node must start on a full disk after an upgrade. Its tokens still show its protection.
	n.log.Warn("trying again at the next start", "error", err)
	return nil
}
