package reconcile

import (
	"context"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/raftstore"
)

// reconciler derives changes from the state. It runs once, and again after each relevant change of
// the state.
type reconciler struct {
	name string
	// plan reads the state. It returns the commands to propose, and the trigger of the next run.
	plan func(view) ([]proto.Message, trigger, error)
	// due, if not nil, is polled. If it returns true, the reconciler runs again without a change of
	// the state.
	due func() bool
}

// view is this node's state at one index.
type view struct {
	*registry.State
	engine *mvcc.View
}

// trigger says when a reconciler runs again.
type trigger struct {
	// changes selects the changes of the state that start a run.
	changes []fsm.Filter
	// after is the time after which the reconciler runs even without a change; 0 = never.
	after time.Duration
}

// retry means that the reconciler cannot run yet. It runs again after Runner.every.
var retry = trigger{after: time.Nanosecond}

// runReconciler runs a reconciler until ctx ends, at most once every Runner.every.
func (r *Runner) runReconciler(ctx context.Context, d reconciler) {
	pauses := sleep.Backoff{First: r.every, Limit: maxPause}
	for ctx.Err() == nil {
		index, next, err := r.runOnce(ctx, d)
		if err == nil {
			pauses.Reset()
			_ = sleep.For(ctx, r.every)
			r.await(ctx, d, index, next)
			continue
		}
		if raftstore.NotApplied(err) { // there is no leader yet, for example
			r.log.Debug("cannot run yet; retrying", "reconciler", d.name, "error", err)
		} else if ctx.Err() == nil {
			r.log.Warn("failed; retrying", "reconciler", d.name, "error", err)
		}
		_ = sleep.For(ctx, pauses.Next())
	}
}

// runOnce runs a reconciler on the newest state of this node.
func (r *Runner) runOnce(ctx context.Context, d reconciler) (index uint64, next trigger, err error) {
	v, err := r.node.FSM().Registry().Open()
	if err != nil {
		return 0, next, err
	}
	var todo []proto.Message
	state, err := v.State(ctx, "")
	index = v.Index()
	if err == nil {
		todo, next, err = d.plan(view{state, v.View.View})
	}
	v.Close()
	if err == nil {
		err = r.propose(ctx, todo)
	}
	return index, next, err
}

// await waits for the trigger of a reconciler.
func (r *Runner) await(ctx context.Context, d reconciler, index uint64, next trigger) {
	ctx, cancel := context.WithCancel(ctx)
	var waits sync.WaitGroup
	defer waits.Wait()
	defer cancel()
	if next.after > 0 {
		timer := time.AfterFunc(next.after, cancel)
		defer timer.Stop()
	}
	waits.Go(func() {
		_ = r.node.FSM().WaitChange(ctx, index, next.changes...) // after an error the state is read again, too
		cancel()
	})
	if d.due == nil {
		<-ctx.Done()
		return
	}
	for !d.due() {
		if sleep.For(ctx, r.every) != nil {
			return
		}
	}
}

// watchLeadership runs the leader's reconcilers while this node leads.
func (r *Runner) watchLeadership() {
	for r.ctx.Err() == nil {
		changed := r.node.LeaderChanges()
		if r.node.IsLeader() {
			r.lead()
			continue
		}
		select {
		case <-changed:
		case <-r.ctx.Done():
		}
	}
}

// lead returns when this node no longer leads. A new leader inherits no in-memory state from
// earlier ones.
func (r *Runner) lead() {
	ctx, cancel := context.WithCancel(r.ctx)
	var reconcilers sync.WaitGroup
	defer reconcilers.Wait()
	defer cancel()
	for _, d := range []reconciler{newMembers(r).reconciler(), r.sessionReconciler(), newOverdue(r.log).reconciler()} {
		reconcilers.Go(func() { r.runReconciler(ctx, d) })
	}
	for ctx.Err() == nil {
		changed := r.node.LeaderChanges()
		if !r.node.IsLeader() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
