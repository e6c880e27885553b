package catalog

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// overdue is the leader's reconciler that deregisters instances with a check that has been critical
// for its deregister_after. A new leader restarts the timer, so an instance may stay longer, and is
// never removed early.
type overdue struct {
	log hclog.Logger
	// since has the time at which this leader first saw each check critical.
	since map[string]*mono.Instant
}

func newOverdue(log hclog.Logger) *overdue {
	return &overdue{log: log, since: map[string]*mono.Instant{}}
}

func (o *overdue) reconciler() reconciler {
	return reconciler{name: "deregistering critical services", plan: o.plan}
}

func (o *overdue) plan(v view) (todo []proposal, next trigger, err error) {
	next.changes = []fsm.Filter{{Services: true}}
	still := map[string]*mono.Instant{}
	for s := range v.Failing() {
		left, counts := o.left(s.Service, still)
		switch {
		case !counts:
		case left <= 0:
			o.log.Info("deregistering an instance whose check has been critical for too long", "service", s.Name, "instance", s.Id, "node", s.Node)
			todo = append(todo, unlessChanged(&command.Expect{Service: s.Name, Instance: s.Id, ModifyIndex: s.ModifyIndex},
				&command.Part{ServiceDelete: &command.ServiceDelete{Name: s.Name, Id: s.Id}}))
		case next.after == 0 || left < next.after:
			next.after = left
		}
	}
	o.since = still
	return todo, next, nil
}

// left returns how much longer an instance may stay critical; counts is false if it has no such
// check. left adds the critical checks to still.
func (o *overdue) left(s *record.Service, still map[string]*mono.Instant) (left time.Duration, counts bool) {
	for _, c := range s.Checks {
		if c.DeregisterAfter == 0 || c.Status != record.Status_CRITICAL {
			continue
		}
		key := fmt.Sprintf("%q %q %q %d", s.Name, s.Id, c.Id, c.ModifyIndex) // the index differs: the check was not critical in between
		since := o.since[key]
		if since == nil {
			since = new(mono.Instant)
			since.Set(time.Now())
		}
		still[key] = since
		critical, _ := since.Since()
		if rest := time.Duration(c.DeregisterAfter) - critical; !counts || rest < left {
			left, counts = rest, true
		}
	}
	return left, counts
}
