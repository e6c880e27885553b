package fsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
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
	// epochs limits the local deadlines of the tokens.
	epochs  acl.Epochs
	overdue overdueTokens
	// started is when this node began to apply entries.
	started time.Time
}

func (a *aclState) init(db *mvcc.DB) {
	a.db, a.settled, a.started = db, sync.NewCond(a.mu.RLocker()), time.Now()
	a.state = acl.NewEditor().State()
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

// before returns the index of the policies and tokens that the entry at an index sees. It has no
// state if the entry is applied again, because the published one may then be newer. Only the
// applying goroutine calls it.
func (a *aclState) before(index uint64) *tokenIndex {
	if index <= a.db.Published() {
		return new(tokenIndex)
	}
	return &tokenIndex{state: a.state}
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
	a.epochs.Trim(s)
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
	now, err := view.Time()
	if err != nil {
		return fmt.Errorf("reading cluster time: %w", err)
	}
	saved := command.Stamp{Cluster: now, Wall: savedAt / int64(time.Microsecond)}
	next := aclRecords{acl.NewEditor(), func(t *acl.Token) {
		if a.adopt(t) {
			limitByWall(t, saved)
		}
	}}
	if err := view.Scan(keys.ACLKey(), nil, next.set); err != nil {
		return fmt.Errorf("reading policies and tokens: %w", err)
	}
	a.observe(epochOf(now, time.Now()))
	a.set(next.State())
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
	next := aclRecords{a.state.Edit(), func(t *acl.Token) {
		if a.adopt(t) {
			a.limitIfOld(t, logs)
		}
	}}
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
	a.observe(epoch)
	a.set(next.State())
	return nil
}

// catchUp corrects the local deadlines of tokens that this node has applied late. It ignores a
// replayed entry, whose stamp says nothing about the age of newer tokens.
func (a *aclState) catchUp(applied uint64, epoch time.Time) {
	if applied >= a.db.Published() {
		a.observe(epoch)
	}
}

// observe makes the tokens expire on this node as if cluster time did not stop from now on.
func (a *aclState) observe(epoch time.Time) {
	a.epochs.Observe(epoch)
	a.overdue.observe(epoch)
}

// adopt gives a decoded token that expires a local deadline, and reports whether this node gets the
// token for the first time. Otherwise the deadline is not later than before, so that an update, a
// snapshot or a restore does not extend the token's life.
func (a *aclState) adopt(t *acl.Token) (first bool) {
	if t.Expires == 0 {
		return false
	}
	var previous *acl.Deadline
	if old := a.state.Token(t.ID); old != nil && old.CreateIndex == t.CreateIndex {
		previous = old.LocalDeadline
	}
	t.LocalDeadline = a.epochs.NewDeadline(t.Expires, previous)
	return previous == nil
}

func isACLChange(c history.Change) bool { return bytes.HasPrefix(c.Key, keys.ACLKey()) }

// aclRecords decodes records into the next acl.State.
type aclRecords struct {
	acl.Editor
	// prepare gets each token before the state does.
	prepare func(*acl.Token)
}

// set decodes one record.
func (r aclRecords) set(stored, value []byte) error {
	kind, rest := keys.KindOf(stored)
	name := string(rest)
	switch kind {
	case keys.KindACL:
		var all record.Acl
		err := keys.DecodeAt(stored, value, &all)
		r.SetBootstrapped(all.Bootstrapped)
		return err
	case keys.KindACLPolicy:
		var p record.AclPolicy
		if err := keys.DecodeAt(stored, value, &p); err != nil {
			return err
		}
		rules, err := acl.Parse([]byte(p.Rules))
		r.SetPolicy(&acl.Policy{
			Name: name, Description: p.Description, Rules: rules, ModifyIndex: p.ModifyIndex,
			LastChange: acl.LastChange{Time: record.WallTime(p.Time), Author: p.Author},
		})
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
		r.SetLoginRule(rule)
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
		r.prepare(token)
		r.SetToken(token)
		return nil
	}
}

func (r aclRecords) drop(stored []byte) {
	switch kind, rest := keys.KindOf(stored); kind {
	case keys.KindACLPolicy:
		r.DeletePolicy(string(rest))
	case keys.KindACLLoginRule:
		r.DeleteLoginRule(string(rest))
	case keys.KindACLToken:
		r.DeleteToken(string(rest))
	}
}
