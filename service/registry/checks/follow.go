package checks

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/raftstore"
)

const (
	// followPause is the pause after following the state failed.
	followPause = time.Second
	// resetPause is the pause after the state was replaced. The state cannot be followed during
	// a replacement.
	resetPause = 50 * time.Millisecond
)

// maxSpread is the time over which the first runs of all checks are spread when this node
// starts or reads the state again. Each check starts within its own interval if that is
// shorter.
const maxSpread = time.Minute

// follower gives a runner the checks in the state of a member.
type follower struct {
	*Runner
	node Node
}

// follow keeps the tasks in sync with the state until Close. The changes come from a subscription.
// All checks are assigned again when the living members change, when the state was replaced, or
// when this runner was too slow for the history.
func (r follower) follow() {
	for r.node.Ready(r.ctx) != nil {
		// Until the node is ready, its state may be outdated and contain checks of removed
		// instances.
		if sleep.For(r.ctx, followPause) != nil {
			return
		}
	}
	for r.ctx.Err() == nil {
		err := r.followOnce()
		if errors.Is(err, errMembersChanged) {
			continue
		}
		if errors.Is(err, raftstore.ErrDiverged) {
			return
		}
		if errors.Is(err, fsm.ErrReset) || errors.Is(err, fsm.ErrGap) || errors.Is(err, mvcc.ErrCompacted) {
			_ = sleep.For(r.ctx, resetPause) // then read the state again
			continue
		}
		if r.ctx.Err() == nil && !errors.Is(err, fsm.ErrClosed) {
			r.log.Warn("following the services failed; retrying", "error", err)
		}
		_ = sleep.For(r.ctx, followPause)
	}
}

// errMembersChanged ends followOnce when checks may have moved between members.
var errMembersChanged = errors.New("the living members have changed")

// followOnce assigns all checks, and then follows the changes until an error. Each kind of record
// has its own goroutine; when one ends, the others are cancelled.
func (r follower) followOnce() error {
	ctx, cancel := context.WithCancelCause(r.ctx)
	defer cancel(nil)
	state, index, err := r.newest()
	if err != nil {
		return err
	}
	m := living(state, r.node.NodeID())
	r.assignAll(state, m, maxSpread)
	var wg sync.WaitGroup
	for _, filter := range []fsm.Filter{{Services: true}, {NodeChecks: true}} {
		wg.Go(func() { cancel(r.subscribe(ctx, filter, index)) })
	}
	cancel(r.watchMembers(ctx, m, index))
	wg.Wait()
	return context.Cause(ctx) // the first error
}

// newest returns this node's newest registry and its index.
func (r follower) newest() (*registry.State, uint64, error) {
	v, err := r.node.FSM().Registry().Open()
	if err != nil {
		return nil, 0, err
	}
	defer v.Close()
	state, err := v.State(r.ctx, "")
	return state, v.Index(), err
}

// watchMembers returns errMembersChanged when the living members differ from m.
func (r follower) watchMembers(ctx context.Context, m members, index uint64) error {
	for {
		if err := r.node.FSM().WaitChange(ctx, index, fsm.Filter{Nodes: true}); err != nil {
			return err
		}
		state, at, err := r.newest()
		if err != nil {
			return err
		}
		if !slices.Equal(m, living(state, r.node.NodeID())) {
			return errMembersChanged
		}
		index = at
	}
}

// subscribe updates the tasks of each instance or node check that changes. The events only name
// them: tasks share their records with the registry.
func (r follower) subscribe(ctx context.Context, filter fsm.Filter, index uint64) error {
	sub, err := r.node.FSM().Subscribe(filter, index)
	if err != nil {
		return err
	}
	defer sub.Close()
	for {
		events, _, err := sub.Next(ctx)
		if err != nil {
			return err
		}
		state, _, err := r.newest()
		if err != nil {
			return err
		}
		for _, e := range events {
			if filter.Services {
				r.assign(state, owner{service: e.Name, instance: e.ID}, soon)
			} else {
				r.assign(state, owner{node: e.Node, instance: e.ID}, soon)
			}
		}
	}
}

// assignAll makes the tasks match this member's share of all checks.
func (r *Runner) assignAll(state *registry.State, m members, spread time.Duration) {
	r.mu.Lock()
	r.members = m
	running := slices.Collect(maps.Keys(r.tasks))
	r.mu.Unlock()
	for _, o := range running { // they may be gone
		r.assign(state, o, spread)
	}
	for service := range state.Services("") {
		for in := range state.Instances(service.Name) {
			r.assign(state, owner{service: keys.Fold(in.Name), instance: in.Id}, spread)
		}
	}
	for node, c := range state.NodeChecks("") {
		r.assign(state, owner{node: keys.Fold(node), instance: c.Id}, spread)
	}
}

// assign makes the tasks of o match its checks in state.
func (r *Runner) assign(state *registry.State, o owner, spread time.Duration) {
	if o.service != "" {
		s := state.Instance(o.service, o.instance).Service
		r.set(o, registration{node: s.GetNode(), hasTTL: s.GetTtl() > 0}, s.GetChecks(), spread)
		return
	}
	var list []*record.Check
	if c := state.NodeCheck(o.node, o.instance); c != nil {
		list = append(list, c)
	}
	r.set(o, registration{node: state.Node(o.node).Id}, list, spread)
}
