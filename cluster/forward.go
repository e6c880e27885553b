package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore"
)

// leading returns ErrNotLeader if this node does not lead. A forwarded operation is never forwarded
// again, so there are no loops; the sender finds the leader again.
func leading[Req, Resp any](
	m *Manager, fn func(context.Context, Req) (Resp, error),
) func(context.Context, Req) (Resp, error) {
	return func(ctx context.Context, req Req) (Resp, error) {
		if !m.store.IsLeader() {
			var nothing Resp
			return nothing, raftstore.ErrNotLeader
		}
		return fn(ctx, req)
	}
}

// onLeader runs an operation on the leader: here, or over internal/peer. It waits for a leader for
// at most timing.forward.
//
// An idempotent operation is also repeated after an attempt that may have taken effect. The outcome
// of every later error is then unknown, because a refusal says nothing about the earlier attempt.
func (m *Manager) onLeader[Req, Resp any](ctx context.Context, method uint16, req Req, idempotent bool,
	here func(context.Context, Req) (Resp, error)) (Resp, error) {
	var nothing Resp
	if m.store.Removed() {
		return nothing, m.removedError()
	}
	if !m.store.HasState() { // do not wait for a leader, so that the client can try another node at once
		return nothing, fmt.Errorf("%w: this node is not in a cluster", raftstore.ErrNoLeader)
	}
	giveUpAt := time.Now().Add(m.time.forward)
	b := sleep.Backoff{First: 20 * time.Millisecond, Limit: 250 * time.Millisecond, Jitter: true}
	unknown := false
	for {
		changed := m.store.LeaderChanges()
		resp, err := m.tryLeader(ctx, method, req, here)
		if err == nil {
			return resp, nil
		}
		unknown = unknown || errors.Is(err, raftstore.ErrOutcomeUnknown)
		if !repeatable(err, idempotent) || time.Now().After(giveUpAt) {
			return nothing, raftstore.UnknownIf(unknown, err)
		}
		if pauseOr(ctx, b.Next(), changed, nil) != nil {
			return nothing, raftstore.UnknownIf(unknown, err)
		}
	}
}

// tryLeader makes one attempt at the node that this one considers the leader.
func (m *Manager) tryLeader[Req, Resp any](ctx context.Context, method uint16, req Req,
	here func(context.Context, Req) (Resp, error)) (Resp, error) {
	var nothing Resp
	if m.store.IsLeader() {
		return here(ctx, req)
	}
	id, addr, ok := m.store.Leader()
	if !ok || id == m.cfg.NodeID { // elected, but not ready to lead yet
		return nothing, raftstore.ErrNoLeader
	}
	resp, err := call[Resp](ctx, m.peers, id, addr, method, req)
	if err != nil {
		return nothing, outcome(err)
	}
	m.catchUp(ctx)
	return resp, nil
}

// catchUp waits until this node knows the current leader and has applied what is committed, so that
// its status shows an operation that it has forwarded. The operation has succeeded in any case, so
// a node that is cut off or far behind gives up after timing.ask.
func (m *Manager) catchUp(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, m.time.ask)
	defer cancel()
	view, _, err := m.store.View(ctx, raftstore.ReadOptions{Consistency: raftstore.Linearizable})
	if err != nil {
		m.log.Debug("this node does not show a forwarded operation yet", "error", err)
		return
	}
	view.Close()
}

// outcome converts an error without a response to one that says whether the operation may have
// taken effect.
func outcome(err error) error {
	remote, isRemote := errors.AsType[*peer.Error](err)
	switch {
	case isRemote && (remote.Code == peer.CodeUnknownMethod || remote.Code == peer.CodeBusy):
		// A node that has just started takes part in Raft before its Manager has registered the
		// methods. It has not begun the operation, and neither has a busy node.
		return fmt.Errorf("%w: %w", raftstore.ErrNoLeader, err)
	case errors.Is(err, peer.ErrInterrupted):
		return raftstore.Unknown(err)
	case errors.Is(err, peer.ErrNotSent):
		return fmt.Errorf("%w: %w", raftstore.ErrNoLeader, err)
	}
	return err
}

// repeatable reports whether another attempt may succeed and is safe.
func repeatable(err error, idempotent bool) bool {
	switch Code(err) {
	case "no_leader", "not_leader":
		return true
	case "not_member": // the leader was deposed and removed during the operation
		return true
	case "outcome_unknown", "shutting_down":
		return idempotent
	}
	return false
}
