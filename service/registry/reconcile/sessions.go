package reconcile

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// sessionEnder is the leader's reconciler that ends the sessions whose owners are revoked, or whose
// checks are critical or gone. It also ends them if the check has recovered since: a service that
// restarts may have registered its check again before the reconciler runs. The same holds for an
// owner with a new token.
//
// Most runs have nothing to end, so they read only the sessions that have changed. A run reads all
// sessions after a revocation, a restore, or the failure of a check that a session has named.
type sessionEnder struct {
	*Runner
	// clean is an index at which no session had to end; 0 = none is known.
	clean uint64
	// checks has the checks of the sessions up to that index, each with the create index of its
	// oldest session, which may have ended since.
	checks map[sessionCheck]uint64
}

type sessionCheck struct {
	node, id  string
	ofService bool
}

// sessionReconciler returns the reconciler of a new sessionEnder. A revocation wakes no watcher, so
// it also runs after each change of the tokens.
func (r *Runner) sessionReconciler() reconciler {
	seen, _ := r.node.FSM().ACL()
	tokensChanged := func() bool {
		before := seen
		seen, _ = r.node.FSM().ACL()
		return seen != before
	}
	return reconciler{name: "ending sessions", plan: (&sessionEnder{Runner: r}).plan, due: tokensChanged}
}

func (e *sessionEnder) plan(v view) (todo []proto.Message, next trigger, err error) {
	members := e.members()
	revoked, err := readRevocations(v)
	if err != nil {
		return nil, next, err
	}
	judge := func(stored, value []byte) error {
		s := new(record.Session)
		if err := keys.DecodeAt(stored, value, s); err != nil || s.Ending {
			return err
		}
		if err := revoked.readPast(v, s); err != nil {
			return err
		}
		if check, failed := v.FailedCheck(s, s.CreateIndex, members...); failed {
			e.log.Info("ending a session whose check was critical or removed",
				"session", s.Id, "name", s.Name, "node", s.Node, "check", check)
			todo = append(todo, &command.SessionDestroy{Id: s.Id, Author: command.AuthorCheck})
		} else if revoked.ends(s) {
			e.log.Info("ending a session whose owner was revoked", "session", s.Id, "name", s.Name, "owner", s.Owner)
			todo = append(todo, &command.SessionDestroy{Id: s.Id, Author: command.AuthorRevocation})
		}
		e.noteChecks(s)
		return nil
	}
	changes, upTo, found := e.node.FSM().Recent(fsm.Filter{Sessions: true}, e.clean)
	if found && e.clean > 0 && e.clean >= revoked.newest() && e.checksHold(v, members) {
		err = eachChanged(v, changes, judge)
	} else {
		e.clean, e.checks, upTo = 0, map[sessionCheck]uint64{}, v.engine.Index()
		err = v.engine.Scan([]byte(keys.SessionPrefix), nil, judge)
	}
	if err == nil && len(todo) == 0 {
		e.clean = min(upTo, v.engine.Index())
	}
	next.changes = e.filters()
	if upTo < v.engine.Index() { // the watchers have not heard of the newest entries yet
		next.after = retry.after
	}
	return todo, next, err
}

// eachChanged calls fn once with the present record of each changed key that exists.
func eachChanged(v view, changes []history.Change, fn func(stored, value []byte) error) error {
	seen := map[string]bool{}
	for _, c := range changes {
		if seen[string(c.Key)] {
			continue
		}
		seen[string(c.Key)] = true
		value, found, err := v.engine.Get(c.Key)
		if err == nil && found {
			err = fn(c.Key, value)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (e *sessionEnder) noteChecks(s *record.Session) {
	for i, id := range slices.Concat(s.NodeChecks, s.ServiceChecks) {
		c := sessionCheck{node: s.Node, id: id, ofService: i >= len(s.NodeChecks)}
		e.checks[c] = min(cmp.Or(e.checks[c], s.CreateIndex), s.CreateIndex)
	}
}

// checksHold reports whether no check has failed since its oldest session began.
func (e *sessionEnder) checksHold(v view, members []string) bool {
	for c, since := range e.checks {
		s := record.Session{Node: c.node, NodeChecks: []string{c.id}}
		if c.ofService {
			s.NodeChecks, s.ServiceChecks = nil, s.NodeChecks
		}
		if _, failed := v.FailedCheck(&s, since, members...); failed {
			return false
		}
	}
	return true
}

// filters selects the changes that can end a session.
func (e *sessionEnder) filters() []fsm.Filter {
	var onNodes, onServices bool
	for c := range e.checks {
		onNodes, onServices = onNodes || !c.ofService, onServices || c.ofService
	}
	filters := []fsm.Filter{{Sessions: true}}
	if onNodes {
		filters = append(filters, fsm.Filter{Nodes: true}, fsm.Filter{NodeChecks: true})
	}
	if onServices {
		filters = append(filters, fsm.Filter{Services: true})
	}
	return filters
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

// newest returns the index of the last revocation or restore.
func (r revocations) newest() uint64 {
	newest := r.restored
	for _, index := range r.recent {
		newest = max(newest, index)
	}
	return newest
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
