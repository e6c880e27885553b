package catalog

import (
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// endSessions is the leader's reconciler that ends the sessions whose checks are critical or gone.
// It also ends them if the check has recovered since: a service that restarts may have registered
// its check again before the reconciler runs.
func (c *Catalog) endSessions(v view) (todo []proposal, next trigger, err error) {
	members, err := c.members()
	if err != nil {
		return nil, next, err
	}
	var onNodes, onServices bool
	err = v.engine.Scan([]byte(keys.SessionPrefix), nil, func(stored, value []byte) error {
		s := new(record.Session)
		if err := keys.DecodeAt(stored, value, s); err != nil || s.Ending {
			return err
		}
		onNodes = onNodes || len(s.NodeChecks) > 0
		onServices = onServices || len(s.ServiceChecks) > 0
		if check, failed := v.FailedCheck(s, s.CreateIndex, members...); failed {
			c.log.Info("ending a session whose check was critical or removed", "session", s.Name, "node", s.Node, "check", check)
			todo = append(todo, proposal{command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: s.Id}})
		}
		return nil
	})
	next.changes = []fsm.Filter{{Sessions: true}}
	if onNodes {
		next.changes = append(next.changes, fsm.Filter{Nodes: true}, fsm.Filter{NodeChecks: true})
	}
	if onServices {
		next.changes = append(next.changes, fsm.Filter{Services: true})
	}
	return todo, next, err
}
