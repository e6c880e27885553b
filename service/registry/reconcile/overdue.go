package reconcile

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// overdue is the leader's reconciler that deregisters instances with a check that has been critical
// for its deregister_after. It removes hosts in the same way, by the check that is their lease. A
// new leader and a restore restart the timer, so a record may stay longer, and is never removed
// early.
type overdue struct {
	log hclog.Logger
	// since has the time at which this leader first saw each check critical.
	since map[string]*mono.Instant
	// restored is the index of the last restore that plan has seen.
	restored uint64
}

func newOverdue(log hclog.Logger) *overdue {
	return &overdue{log: log, since: map[string]*mono.Instant{}}
}

func (o *overdue) reconciler() reconciler {
	return reconciler{name: "deregistering critical services", plan: o.plan}
}

func (o *overdue) plan(v view) (todo []proto.Message, next trigger, err error) {
	reset, err := v.engine.LastReset()
	if err != nil {
		return nil, next, err
	}
	if reset.Index != o.restored {
		o.restored = reset.Index
		clear(o.since)
	}
	next.changes = []fsm.Filter{{Services: true}, {NodeChecks: true}}
	still := map[string]*mono.Instant{}
	// due reports whether a check has been critical for too long. If one will be, due schedules the
	// next run for that time.
	due := func(owner, id string, checks ...*record.Check) bool {
		left, limited := o.left(owner, id, checks, still)
		if !limited {
			return false
		}
		if left <= 0 {
			return true
		}
		if next.after == 0 || left < next.after {
			next.after = left
		}
		return false
	}
	for n := range v.FailingNodes() {
		if lease := v.HostLease(n.Id); lease != nil && due(n.Id, "", lease) {
			o.log.Info("removing a host whose agent has left or has been unreachable for too long", "node", n.Name)
			todo = append(todo, removeHost(v, n.Id, lease))
		}
	}
	for s := range v.Failing() {
		if due(s.Name, s.Id, s.Checks...) {
			o.log.Info("deregistering an instance whose check has been critical for too long",
				"service", s.Name, "instance", s.Id, "node", s.Node)
			remove := &command.ServiceDelete{Name: s.Name, Id: s.Id, Failed: true}
			if s.NodeStatus == record.Status_CRITICAL {
				remove.NodeFailure = v.NodeCriticalSince(s.Node)
			}
			todo = append(todo, unlessChanged(&command.Expect{
				Service:     s.Name,
				Instance:    s.Id,
				ModifyIndex: s.ModifyIndex,
			},
				&command.Part{ServiceDelete: remove}))
		}
	}
	o.since = still
	return todo, next, nil
}

// left returns how much longer the checks of an instance or a node may stay critical; limited is
// false if none has a limit. left adds the critical checks to still.
func (o *overdue) left(
	owner, id string, checks []*record.Check, still map[string]*mono.Instant,
) (left time.Duration, limited bool) {
	for _, c := range checks {
		if c.DeregisterAfter == 0 || c.Status != record.Status_CRITICAL {
			continue
		}
		// A check that has recovered and failed again has another index, and so a new timer.
		key := fmt.Sprintf("%q %q %q %d", owner, id, c.Id, c.ModifyIndex)
		since := o.since[key]
		if since == nil {
			since = new(mono.Instant)
			since.Set(time.Now())
		}
		still[key] = since
		critical, _ := since.Since()
		if rest := time.Duration(c.DeregisterAfter) - critical; !limited || rest < left {
			left, limited = rest, true
		}
	}
	return left, limited
}
