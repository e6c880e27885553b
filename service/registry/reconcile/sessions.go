package reconcile

import (
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// sessionReconciler returns the reconciler for endSessions. A revocation wakes no watcher, so the
// reconciler also runs after each change of the tokens.
func (r *Runner) sessionReconciler() reconciler {
	seen, _ := r.node.FSM().ACL()
	tokensChanged := func() bool {
		before := seen
		seen, _ = r.node.FSM().ACL()
		return seen != before
	}
	return reconciler{name: "ending sessions", plan: r.endSessions, due: tokensChanged}
}

// endSessions ends the sessions whose owners are revoked, or whose checks are critical or gone. It
// also ends them if the check has recovered since: a service that restarts may have registered its
// check again before the reconciler runs. The same holds for an owner with a new token.
func (r *Runner) endSessions(v view) (todo []proto.Message, next trigger, err error) {
	members := r.members()
	revoked, err := readRevocations(v)
	if err != nil {
		return nil, next, err
	}
	var onNodes, onServices bool
	err = v.engine.Scan([]byte(keys.SessionPrefix), nil, func(stored, value []byte) error {
		s := new(record.Session)
		if err := keys.DecodeAt(stored, value, s); err != nil || s.Ending {
			return err
		}
		if err := revoked.readPast(v, s); err != nil {
			return err
		}
		onNodes = onNodes || len(s.NodeChecks) > 0
		onServices = onServices || len(s.ServiceChecks) > 0
		if check, failed := v.FailedCheck(s, s.CreateIndex, members...); failed {
			r.log.Info("ending a session whose check was critical or removed",
				"session", s.Id, "name", s.Name, "node", s.Node, "check", check)
			todo = append(todo, &command.SessionDestroy{Id: s.Id, Author: command.AuthorCheck})
		} else if revoked.ends(s) {
			r.log.Info("ending a session whose owner was revoked", "session", s.Id, "name", s.Name, "owner", s.Owner)
			todo = append(todo, &command.SessionDestroy{Id: s.Id, Author: command.AuthorRevocation})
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

// revocations has the indexes of revocations, by the name or the acl.LoginPrefix.
type revocations struct {
	// recent is from the markers, and past from readPast.
	recent, past map[string]uint64
	// restored is the index of the last restore; 0 = none.
	restored uint64
}

func readRevocations(v view) (revocations, error) {
	all := revocations{recent: map[string]uint64{}, past: map[string]uint64{}}
	last, err := v.engine.LastReset()
	if err != nil {
		return all, err
	}
	all.restored = last.Index
	prefix := keys.RevokedKey("")
	err = v.engine.Scan(prefix, nil, func(stored, value []byte) error {
		var marker record.Lease
		err := keys.DecodeAt(stored, value, &marker)
		all.recent[string(stored[len(prefix):])] = marker.RevokedAt
		return err
	})
	return all, err
}

// readPast adds the revocations that can end a session from a backup, which lacks their markers.
func (r revocations) readPast(v view, s *record.Session) error {
	if s.CreateIndex > r.restored {
		return nil
	}
	for _, owner := range []string{s.Owner, ruleOf(s)} {
		if _, known := r.past[owner]; known {
			continue
		}
		stored, hash := keys.RevocationsOf(owner)
		var group record.AclRevocations
		if _, err := keys.Read(v.engine, stored, &group); err != nil {
			return err
		}
		r.past[owner] = 0
		for _, name := range group.Names {
			if name.Hash == hash {
				r.past[owner] = name.Index
			}
		}
	}
	return nil
}

// ends reports whether the owner of a session, or its login rule, was revoked after the session
// began.
func (r revocations) ends(s *record.Session) bool {
	rule := ruleOf(s)
	return s.CreateIndex < max(r.recent[s.Owner], r.recent[rule], r.past[s.Owner], r.past[rule])
}

func ruleOf(s *record.Session) string { return acl.LoginPrefix(acl.LoginRuleOf(s.Owner)) }
