package catalog

import (
	"context"
	"sync"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/sleep"
	"github.com/neogan74/konsul/raftstore"
)

// duty is something that depends on the state. It is done once, and again after each change that matters for it.
type duty struct {
	name string
	// plan reads the state and returns what has to change, and when to do the duty again.
	plan func(registry.View) ([]proposal, reason, error)
	// due, if not nil, is polled. If it returns true, the duty runs again without a change of the state.
	due func() bool
}

// reason is when a duty has to be done again.
type reason struct {
	// changes of the state.
	changes []fsm.Filter
	// after is a time after which it is done also without a change; 0 = none.
	after time.Duration
}

// retry: the duty cannot run yet. It runs again after c.every.
var retry = reason{after: time.Nanosecond}

// perform does a duty until ctx ends, at most once in c.every.
func (c *Catalog) perform(ctx context.Context, d duty) {
	pause := time.Duration(0)
	for ctx.Err() == nil {
		index, next, err := c.once(ctx, d)
		if err == nil {
			pause = 0
			_ = sleep.For(ctx, c.every)
			c.await(ctx, d, index, next)
			continue
		}
		pause = min(max(2*pause, c.every), maxPause)
		if raftstore.NotApplied(err) { // there is no leader yet, for example
			c.log.Debug("not done yet, is tried again", "duty", d.name, "error", err)
		} else if ctx.Err() == nil {
			c.log.Warn("failed, is tried again", "duty", d.name, "error", err)
		}
		_ = sleep.For(ctx, pause)
	}
}

// once does a duty with the newest state of this node.
func (c *Catalog) once(ctx context.Context, d duty) (index uint64, next reason, err error) {
	v, err := c.node.DB().View()
	if err != nil {
		return 0, next, err
	}
	index = v.Index()
	todo, next, err := d.plan(registry.Of(v))
	v.Close()
	if err == nil {
		err = c.propose(ctx, todo)
	}
	return index, next, err
}

// await waits for a reason to do a duty again.
func (c *Catalog) await(ctx context.Context, d duty, index uint64, next reason) {
	ctx, cancel := context.WithCancel(ctx)
	var waits sync.WaitGroup
	defer waits.Wait()
	defer cancel()
	if next.after > 0 {
		defer time.AfterFunc(next.after, cancel).Stop()
	}
	waits.Go(func() {
		_ = c.node.FSM().WaitChange(ctx, index, next.changes...) // after an error the state is read again, too
		cancel()
	})
	if d.due == nil {
		<-ctx.Done()
		return
	}
	for !d.due() && sleep.For(ctx, c.every) == nil {
	}
}

// watchLeadership does the leader's duties while this node leads.
func (c *Catalog) watchLeadership() {
	for c.ctx.Err() == nil {
		changed := c.node.LeaderChanges()
		if c.node.IsLeader() {
			c.lead()
			continue
		}
		select {
		case <-changed:
		case <-c.ctx.Done():
		}
	}
}

// lead returns when this node does not lead any more. Each leader begins without knowledge from earlier ones.
func (c *Catalog) lead() {
	ctx, cancel := context.WithCancel(c.ctx)
	var duties sync.WaitGroup
	defer duties.Wait()
	defer cancel()
	for _, d := range []duty{newMembers(c).duty(), newSessionEnder(c).duty(), newOverdue(c.log).duty()} {
		duties.Go(func() { c.perform(ctx, d) })
	}
	for ctx.Err() == nil {
		changed := c.node.LeaderChanges()
		if !c.node.IsLeader() {
			return
		}
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
