package catalog

import (
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/catalog/checkstatus"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// maxStates bounds how many states one run of the duty reads. Each may take a scan of all instances.
const maxStates = 32

// sessionEnder is the leader's duty to end the sessions whose checks are critical or gone. It also reads the history:
// a service that restarts may have registered its check again before the duty runs.
type sessionEnder struct {
	*Catalog
	// examined is the index up to which no live session had a failed check.
	examined uint64
}

func newSessionEnder(c *Catalog) *sessionEnder { return &sessionEnder{Catalog: c} }

func (e *sessionEnder) duty() duty { return duty{name: "ending sessions", plan: e.plan} }

func (e *sessionEnder) plan(v registry.View) (todo []proposal, next reason, err error) {
	next.changes = []fsm.Filter{{Sessions: true}}
	live, services, err := withChecks(v)
	if err != nil || len(live) == 0 {
		return nil, next, err
	}
	next.changes = append(next.changes, fsm.Filter{Nodes: true}, fsm.Filter{NodeChecks: true})
	if services {
		next.changes = append(next.changes, fsm.Filter{Services: true})
	}
	todo, changed, err := e.examine(v, live)
	for states := 1; err == nil && changed > e.examined && states < maxStates; states++ {
		before, noHistory := e.node.DB().ViewAt(changed - 1)
		if noHistory != nil {
			break
		}
		var more []proposal
		more, changed, err = e.examine(registry.Of(before), live)
		before.Close()
		todo = append(todo, more...)
	}
	if err == nil && len(todo) == 0 { // proposals may fail
		e.examined = v.Index()
	}
	return todo, next, err
}

// examine ends the live sessions that have a failed check in v, and removes them from live. It returns the index at
// which a check of the others changed last during their life; 0 = never.
func (e *sessionEnder) examine(v registry.View, live map[string]*record.Session) (todo []proposal, changed uint64, err error) {
	sessions, services, err := withChecks(v)
	if err != nil {
		return nil, 0, err
	}
	members, err := e.members()
	if err != nil {
		return nil, 0, err
	}
	state, err := checkstatus.Read(v, services, members...)
	if err != nil {
		return nil, 0, err
	}
	for id, s := range sessions {
		if live[id] == nil {
			continue
		}
		if check, failed := state.Failed(s); failed {
			e.log.Info("a session ends, because its check was critical or gone", "session", s.Name, "node", s.Node, "check", check, "index", v.Index())
			todo = append(todo, proposal{command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: id}})
			delete(live, id)
		} else if last := state.LastChange(s); last > s.CreateIndex {
			changed = max(changed, last)
		}
	}
	return todo, changed, nil
}

// withChecks returns the sessions that depend on checks by id, and whether one depends on those of services.
func withChecks(v registry.View) (sessions map[string]*record.Session, services bool, err error) {
	sessions = map[string]*record.Session{}
	err = v.Scan([]byte(keys.SessionPrefix), nil, func(stored, value []byte) error {
		s := new(record.Session)
		if err := keys.DecodeAt(stored, value, s); err != nil {
			return err
		}
		if !s.Ending && len(s.NodeChecks)+len(s.ServiceChecks) > 0 {
			sessions[s.Id] = s
			services = services || len(s.ServiceChecks) > 0
		}
		return nil
	})
	return sessions, services, err
}
