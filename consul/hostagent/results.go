package hostagent

import (
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
)

// saveAfter is how long a new status may be missing in the file. A flapping check would otherwise
// write it all the time.
const saveAfter = 5 * time.Second

// report stores the result of a check and renews its TTL. It reports whether the registry needs the
// result at once.
func (s *store) report(u *command.CheckUpdate) (code command.Result_Code, urgent bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	state := s.state.Load()
	check := state.NodeCheck(u.Node, u.Id)
	if u.Service != "" {
		check = registrystate.CheckWithID(state.Instance(u.Service, u.Instance).Service, u.Id)
	}
	if check == nil || (u.CreateIndex != 0 && u.CreateIndex != check.CreateIndex) {
		return command.Result_CHECK_NOT_FOUND, false
	}
	// The timer of a critical check counts toward its deregistration, so it is not restarted.
	if check.Status != record.Status_CRITICAL {
		s.since[checkKey{u.Instance, u.Id, check.ModifyIndex}] = time.Now()
	}
	if check.Status != u.Status || check.Output != u.Output {
		s.setResult(u, check)
	}
	return command.Result_OK, check.Status != u.Status
}

// setResult replaces the result of a check. The caller holds mu.
func (s *store) setResult(u *command.CheckUpdate, old *record.Check) {
	d := s.state.Load().Next()
	if u.Service == "" {
		check := proto.CloneOf(old)
		check.Status, check.Output = u.Status, u.Output
		d.SetNodeCheck(u.Node, check)
	} else {
		in := proto.CloneOf(d.Instance(u.Service, u.Instance).Service)
		check := registrystate.CheckWithID(in, u.Id)
		check.Status, check.Output = u.Status, u.Output
		d.SetInstance(in)
	}
	s.publish(d)

	switch {
	case old.Status == u.Status:
	case old.Kind == record.Check_TTL && u.Status == record.Status_CRITICAL:
		// After a crash the old status would count for a whole TTL, because no probe corrects it.
		s.unsaved = time.Now().Add(-saveAfter)
	case s.unsaved.IsZero():
		s.unsaved = time.Now()
	}
}

// expire makes TTL checks critical, deregisters instances that have been critical for too long, and
// saves new statuses. It returns when it must run again: within saveAfter.
func (s *store) expire(now time.Time, log hclog.Logger) (next time.Time, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	next = now.Add(saveAfter)
	// due reports whether a deadline has passed. If not, it schedules the next run for it.
	due := func(deadline time.Time) bool {
		if deadline.After(now) && deadline.Before(next) {
			next = deadline
		}
		return !deadline.After(now)
	}
	kept := map[checkKey]time.Time{} // the timers of the checks that still exist
	var overdue []ref
	s.eachCheck(s.state.Load(), func(u *command.CheckUpdate, c *record.Check) {
		key := checkKey{u.Instance, u.Id, c.ModifyIndex}
		since, known := s.since[key]
		if !known {
			since = now
		}
		kept[key] = since
		switch critical := c.Status == record.Status_CRITICAL; {
		case !critical && c.Ttl > 0:
			if due(since.Add(time.Duration(c.Ttl))) {
				u.Status, u.Output = record.Status_CRITICAL, "TTL expired"
				s.setResult(u, c)
			}
		case critical && c.DeregisterAfter > 0 && u.Instance != "":
			if due(since.Add(time.Duration(c.DeregisterAfter))) {
				overdue = append(overdue, instanceRef(u.Instance))
			}
		}
	})
	s.since = kept
	mustSave := len(overdue) > 0 || s.file.savedDomain != *s.file.dnsDomain.Load()
	if !mustSave && !s.unsaved.IsZero() {
		mustSave = due(s.unsaved.Add(saveAfter))
	}
	if mustSave {
		d := s.next()
		for _, of := range overdue {
			s.noteFailed(d.LocalInstance(s.node.Id, of.id).Service)
			d.remove(of)
		}
		err = s.commit(d)
	}
	if err != nil {
		return next, err // without a touch, so that the next start does not trust the saved statuses
	}
	s.file.touch()
	for _, of := range overdue {
		log.Warn("deregistered a service whose check was critical for too long", "service", of.id)
	}
	return next, nil
}

// registration tells an instance from a later one with the same id.
type registration struct {
	id          string
	createIndex uint64
}

// noteFailed records that an instance is removed for being critical. It ignores nil. The caller
// holds mu.
func (s *store) noteFailed(in *record.Service) {
	if in == nil {
		return
	}
	all := []registration{{in.Id, in.CreateIndex}}
	if older := s.failed.Load(); older != nil {
		all = append(all, *older...)
	}
	all = all[:min(len(all), catalog.MaxHostRecords)]
	s.failed.Store(&all)
}

// hasFailed reports whether m is an instance that was removed for being critical.
func (s *store) hasFailed(m proto.Message) bool {
	in, ok := m.(*record.Service)
	all := s.failed.Load()
	return ok && all != nil && slices.Contains(*all, registration{in.Id, in.CreateIndex})
}

// eachCheck visits the checks of a state, each with an update that names it.
func (s *store) eachCheck(state *registrystate.State, visit func(*command.CheckUpdate, *record.Check)) {
	for in := range state.InstancesOn(s.node.Id) {
		for _, c := range in.Checks {
			visit(&command.CheckUpdate{Service: in.Name, Instance: in.Id, Id: c.Id}, c)
		}
	}
	for _, c := range state.NodeChecks(s.node.Id) {
		visit(&command.CheckUpdate{Node: s.node.Id, Id: c.Id}, c)
	}
}
