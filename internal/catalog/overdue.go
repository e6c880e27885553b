package catalog

import (
	"fmt"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/mono"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// overdue is the leader's duty to deregister instances with a check that has been critical for its deregister_after.
// A new leader measures the time anew, so an instance may stay longer, and never goes earlier.
type overdue struct {
	log hclog.Logger
	// since has when this leader first saw that a check was critical.
	since map[string]*mono.Instant
}

func newOverdue(log hclog.Logger) *overdue {
	return &overdue{log: log, since: map[string]*mono.Instant{}}
}

func (o *overdue) duty() duty { return duty{name: "deregistering critical services", plan: o.plan} }

func (o *overdue) plan(v registry.View) (todo []proposal, next reason, err error) {
	next.changes = []fsm.Filter{{Services: true}}
	still := map[string]*mono.Instant{}
	err = eachInstance(v, func(s *record.Service) error {
		left, counts := o.left(s, still)
		switch {
		case !counts:
		case left <= 0:
			o.log.Info("an instance is deregistered, because its check has been critical for too long", "service", s.Name, "instance", s.Id, "node", s.Node)
			todo = append(todo, unlessChanged(&command.Expect{Service: s.Name, Instance: s.Id, ModifyIndex: s.ModifyIndex},
				&command.Part{ServiceDelete: &command.ServiceDelete{Name: s.Name, Id: s.Id}}))
		case next.after == 0 || left < next.after:
			next.after = left
		}
		return nil
	})
	o.since = still
	return todo, next, err
}

// left returns how long an instance may still be critical; counts is false if it has no such check. still gets the
// checks that are critical.
func (o *overdue) left(s *record.Service, still map[string]*mono.Instant) (left time.Duration, counts bool) {
	for _, c := range s.Checks {
		if c.DeregisterAfter == 0 || command.Check_Status(c.Status) != command.Check_CRITICAL {
			continue
		}
		key := fmt.Sprintf("%q %q %q %d", s.Name, s.Id, c.Id, c.ModifyIndex) // another index: it was not critical meanwhile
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
