package fsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// aclState has the policies and tokens of the engine's published state, decoded. It is read from
// the engine and never from the entries themselves: a replay after a start applies old entries
// again, and their tokens may have been deleted since.
type aclState struct {
	db      *mvcc.DB
	mu      sync.RWMutex
	state   *acl.State
	changed chan struct{}
	// behind is the index of a change that state does not have yet; 0 = none. The engine publishes
	// the change shortly before it is read into state. Readers wait for that on settled.
	behind  uint64
	settled *sync.Cond
	// epoch is the last argument of limitDeadlines. Only the applying goroutine uses it.
	epoch time.Time
	// started is when this node began to apply entries.
	started time.Time
}

func (a *aclState) init(db *mvcc.DB) {
	a.db, a.settled, a.started = db, sync.NewCond(a.mu.RLocker()), time.Now()
}

// ACL returns all policies and tokens as of the newest published index, and a channel that is
// closed when they change. It is cheap, but waits while a published change is being loaded, which
// can take seconds after a restore.
func (f *FSM) ACL() (*acl.State, <-chan struct{}) {
	a := &f.acl
	a.mu.RLock()
	defer a.mu.RUnlock()
	for a.behind != 0 && a.db.Published() >= a.behind {
		a.settled.Wait()
	}
	return a.state, a.changed
}

// StaleACL is ACL for a caller that must not wait. The result can still have a deleted token, so it
// must not decide about a permission.
func (f *FSM) StaleACL() *acl.State {
	f.acl.mu.RLock()
	defer f.acl.mu.RUnlock()
	return f.acl.state
}

// before returns the policies and tokens that the entry at an index sees; nil if the entry is
// applied again, because the published ones may then be newer. Only the applying goroutine calls
// it.
func (a *aclState) before(index uint64) *acl.State {
	if index <= a.db.Published() {
		return nil
	}
	return a.state
}

// expect records that the engine is about to publish a change at an index; 0 = there is none. set
// or keep must follow.
//
// A replay or a repeated snapshot has an index that is published already. state has that change, so
// readers wait only once the engine publishes a later index.
func (a *aclState) expect(index uint64) {
	if index == 0 {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.behind = max(index, a.db.Published()+1)
}

func (a *aclState) set(s *acl.State) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.changed != nil {
		close(a.changed)
	}
	a.state = s
	a.changed = make(chan struct{})
	a.behind = 0
	a.settled.Broadcast()
}

// keep ends an expect without changing the state.
func (a *aclState) keep() {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.behind = 0
	a.settled.Broadcast()
}

// load reads all policies and tokens from the engine, at the start and after the state was
// replaced. savedAt is when that state was saved, as in snapshot.Header.CreatedAt; 0 = unknown.
func (a *aclState) load(savedAt int64) error {
	view, err := a.db.View()
	if err != nil {
		return fmt.Errorf("reading policies and tokens: %w", err)
	}
	defer view.Close()
	next := &aclRecords{
		Policies:   map[string]*acl.Policy{},
		Tokens:     map[string]*acl.Token{},
		LoginRules: map[string]*acl.LoginRule{},
	}
	if err := view.Scan(keys.ACLKey(), nil, next.set); err != nil {
		return fmt.Errorf("reading policies and tokens: %w", err)
	}
	now, err := view.Time()
	if err != nil {
		return fmt.Errorf("reading cluster time: %w", err)
	}
	saved := command.Stamp{Cluster: now, Wall: savedAt / int64(time.Microsecond)}
	a.adopt(next.Tokens, func(t *acl.Token) { limitByWall(t, saved) })
	a.limitDeadlines(next.Tokens, epochOf(now, time.Now()))
	a.set(next.build())
	return nil
}

// update reads the policies and tokens that a batch has changed. Only the applying goroutine calls
// it.
func (a *aclState) update(logs []*raft.Log, changes []history.Change, epoch time.Time) error {
	if a.behind == 0 {
		return nil
	}
	if !slices.ContainsFunc(changes, isACLChange) { // a refusal, or an entry that was applied before
		a.keep()
		return nil
	}
	view, err := a.db.View()
	if err != nil {
		return fmt.Errorf("reading policies and tokens: %w", err)
	}
	defer view.Close()
	next := newACLRecords(a.state)
	for i := range changes {
		if !isACLChange(changes[i]) {
			continue
		}
		value, found, err := view.Get(changes[i].Key)
		if err == nil && found {
			err = next.set(changes[i].Key, value)
		} else if err == nil {
			next.drop(changes[i].Key)
		}
		if err != nil {
			return fmt.Errorf("reading policies and tokens: %w", err)
		}
	}
	a.adopt(next.Tokens, func(t *acl.Token) { a.limitIfOld(t, logs) })
	a.limitDeadlines(next.Tokens, epoch)
	a.set(next.build())
	return nil
}

// catchUp corrects the local deadlines of tokens that this node has applied late. It ignores a
// replayed entry, whose stamp says nothing about the age of newer tokens.
func (a *aclState) catchUp(applied uint64, epoch time.Time) {
	if applied >= a.db.Published() && epoch.Before(a.epoch) {
		a.limitDeadlines(a.state.Tokens, epoch)
	}
}

// limitDeadlines makes the tokens expire on this node as if cluster time did not stop from now on.
// That is never early, because cluster time does not run faster than real time.
func (a *aclState) limitDeadlines(tokens map[string]*acl.Token, epoch time.Time) {
	a.epoch = epoch
	for _, t := range tokens {
		if t.Expires != 0 {
			t.LocalDeadline.Limit(epoch.Add(time.Duration(t.Expires)))
		}
	}
}

// adopt gives the decoded tokens that expire a local deadline, and calls first for those that this
// node does not have yet. The others keep theirs, so that an update, a snapshot or a restore does
// not extend their life.
func (a *aclState) adopt(tokens map[string]*acl.Token, first func(*acl.Token)) {
	var known map[string]*acl.Token
	if a.state != nil {
		known = a.state.Tokens
	}
	for id, t := range tokens {
		switch old := known[id]; {
		case t.Expires == 0 || t.LocalDeadline != nil:
		case old != nil && old.CreateIndex == t.CreateIndex && old.Expires != 0:
			t.LocalDeadline = old.LocalDeadline
		default:
			t.LocalDeadline = new(acl.Deadline)
			first(t)
		}
	}
}

func isACLChange(c history.Change) bool { return bytes.HasPrefix(c.Key, keys.ACLKey()) }

// aclRecords are the parts of the next acl.State. Policies and tokens are never changed, so states
// share them.
type aclRecords acl.Records

func newACLRecords(from *acl.State) *aclRecords {
	return &aclRecords{
		Bootstrapped: from.Bootstrapped,
		Policies:     maps.Clone(from.Policies),
		Tokens:       maps.Clone(from.Tokens),
		LoginRules:   maps.Clone(from.LoginRules),
	}
}

func (r *aclRecords) build() *acl.State { return acl.NewState(acl.Records(*r)) }

// set decodes one record.
func (r *aclRecords) set(stored, value []byte) error {
	kind, rest := keys.KindOf(stored)
	name := string(rest)
	switch kind {
	case keys.KindACL:
		var all record.Acl
		err := keys.DecodeAt(stored, value, &all)
		r.Bootstrapped = all.Bootstrapped
		return err
	case keys.KindACLPolicy:
		var p record.AclPolicy
		if err := keys.DecodeAt(stored, value, &p); err != nil {
			return err
		}
		rules, err := acl.Parse([]byte(p.Rules))
		r.Policies[name] = &acl.Policy{
			Name: name, Description: p.Description, Rules: rules, ModifyIndex: p.ModifyIndex,
			LastChange: acl.LastChange{Time: record.WallTime(p.Time), Author: p.Author},
		}
		return err
	case keys.KindACLLoginRule:
		var saved record.AclLoginRule
		if err := keys.DecodeAt(stored, value, &saved); err != nil {
			return err
		}
		rule, err := acl.ParseLoginRule(saved.Rule)
		if err != nil {
			return fmt.Errorf("record %q: %w", stored, err)
		}
		rule.Name, rule.ModifyIndex = name, saved.ModifyIndex
		rule.DeniedNames = saved.DeniedNames
		rule.LastChange = acl.LastChange{Time: record.WallTime(saved.Time), Author: saved.Author}
		r.LoginRules[name] = rule
		return nil
	case keys.KindACLRevocations: // they decide on no request
		return nil
	default:
		var t record.AclToken
		if err := keys.DecodeAt(stored, value, &t); err != nil {
			return err
		}
		token := &acl.Token{
			ID: name, Name: t.Name, Description: t.Description, Policies: t.Policies, Expires: t.Deadline,
			JWTHash: t.JwtHash, ClaimsHash: t.ClaimsHash, CreateIndex: t.CreateIndex, ModifyIndex: t.ModifyIndex,
			LastChange: acl.LastChange{Time: record.WallTime(t.Time), Author: t.Author},
			SignInKey:  t.SignInKey, SignedOut: t.SignedOut, WallDeadline: record.WallTime(t.WallDeadline),
		}
		if copy(token.Hash[:], t.Sha256) != sha256.Size {
			return fmt.Errorf("record %q: a hash of %d bytes", stored, len(t.Sha256))
		}
		r.Tokens[name] = token
		return nil
	}
}

func (r *aclRecords) drop(stored []byte) {
	switch kind, rest := keys.KindOf(stored); kind {
	case keys.KindACLPolicy:
		delete(r.Policies, string(rest))
	case keys.KindACLLoginRule:
		delete(r.LoginRules, string(rest))
	case keys.KindACLToken:
		delete(r.Tokens, string(rest))
	}
}
