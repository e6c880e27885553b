package v1

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/kv"
)

// plan turns the operations of a /v1 transaction into a native one. It tracks what earlier
// operations do to a key, so that later ones see it.
type plan struct {
	view     service.View
	keys     map[string]*keyState
	cleared  []string // the prefixes that were deleted
	txn      kv.Txn
	opOf     []int // which operation of the request a native one belongs to
	results  []result
	failures []failedOp
	writes   bool
	edit     *catalog.Txn // nil if the transaction has only operations on keys
}

// keyState is a key as the next operation sees it.
type keyState struct {
	exists  bool
	modify  uint64 // in the view; 0 = it did not exist
	session string
	// changed: the transaction has changed the key, so its modify index is not known yet.
	changed bool
	// compared: the native transaction compares the key's modify index.
	compared bool
}

// result is one element of the response.
type result struct {
	key   []byte
	op    int  // of the native transaction; for a tree, the one after it
	value bool // the response has the value
	tree  bool // all entries under key
	// shown, if not nil, is a node, a service or a check, and the other fields are not set.
	shown *catalog.OpResult
}

// stateOf returns the key as the operations so far leave it.
func (p *plan) stateOf(key string) (*keyState, error) {
	if s := p.keys[key]; s != nil {
		return s, nil
	}
	s := new(keyState)
	rec, err := p.view.KV([]byte(key))
	switch {
	case slices.ContainsFunc(p.cleared, func(prefix string) bool { return strings.HasPrefix(key, prefix) }):
		s.changed = true
	case err == nil:
		*s = keyState{exists: true, modify: rec.ModifyIndex, session: rec.Session}
	case !errors.Is(err, kv.ErrKeyNotFound):
		return nil, err
	}
	p.keys[key] = s
	return s, nil
}

// requireUnchanged adds a comparison of the key's modify index: the transaction runs only if the
// key is as in the view.
func (p *plan) requireUnchanged(key string, s *keyState) {
	if !s.changed && !s.compared {
		p.compare(key, s)
	}
}

func (p *plan) compare(key string, s *keyState) {
	s.compared = true
	p.txn.Compare = append(p.txn.Compare, &kv.Compare{
		Key: []byte(key), Target: kv.CompareModifyIndex, Operator: kv.Equal, Number: s.modify,
	})
}

// fail records that operation i fails. It returns nil, because the response lists all failures.
func (p *plan) fail(i int, format string, args ...any) error {
	p.failures = append(p.failures, failedOp{i, fmt.Sprintf(format, args...)})
	return nil
}

// run adds a native operation. returned says whether the request gets a result for it.
func (p *plan) run(i int, op *kv.Op, returned, value bool) error {
	if returned {
		p.results = append(p.results, result{key: op.Key, op: len(p.txn.Then), value: value})
	}
	p.txn.Then = append(p.txn.Then, op)
	p.opOf = append(p.opOf, i)
	p.writes = p.writes || op.Kind != kv.OpGet
	return nil
}

// add checks an operation of the request and adds what it does.
func (p *plan) add(i int, op *kvOp) error {
	if err := op.requireDefault(); err != nil {
		return err
	}
	if op.Key == "" && op.Verb != "get-tree" && op.Verb != "delete-tree" {
		return p.fail(i, "Missing key name")
	}
	key := []byte(op.Key)
	switch op.Verb {
	case "get-tree":
		p.results = append(p.results, result{key: key, op: len(p.txn.Then), tree: true})
		return nil
	case "delete-tree":
		return p.deleteTree(i, key)
	case "get-or-empty":
		return p.run(i, &kv.Op{Kind: kv.OpGet, Key: key}, true, true)
	}
	s, err := p.stateOf(op.Key)
	if err != nil {
		return err
	}
	switch op.Verb {
	case "get", "check-index", "check-session", "check-not-exists":
		return p.check(i, op, s)
	case "delete", "delete-cas":
		return p.remove(i, op, s)
	case "set", "cas", "lock", "unlock":
		return p.write(i, op, s)
	}
	return refuse("unknown KV verb %q", op.Verb)
}

// check adds an operation that reads a key and may fail.
func (p *plan) check(i int, op *kvOp, s *keyState) error {
	switch {
	case op.Verb == "check-not-exists":
		if s.exists {
			return p.fail(i, "key %q exists", op.Key)
		}
		p.requireUnchanged(op.Key, s)
		return nil
	case !s.exists:
		return p.fail(i, "key %q doesn't exist", op.Key)
	case op.Verb == "check-index" && (s.changed || s.modify != op.Index):
		return p.fail(i, "failed index check for key %q, current modify index %d != %d", op.Key, s.modify, op.Index)
	case op.Verb == "check-session" && s.session != op.Session:
		return p.fail(i, "failed session check for key %q, it is not held by session %q", op.Key, op.Session)
	case op.Verb == "check-session" && s.modify != 0: // also after a set, which keeps the holder
		p.compare(op.Key, s)
		if !s.changed && s.session != "" { // so that the holder's deletions start no lock delay
			p.txn.Compare = append(p.txn.Compare, &kv.Compare{
				Key: []byte(op.Key), Target: kv.CompareSession, Operator: kv.Equal, Value: []byte(s.session),
			})
		}
	}
	p.requireUnchanged(op.Key, s)
	return p.run(i, &kv.Op{Kind: kv.OpGet, Key: []byte(op.Key)}, true, op.Verb == "get")
}

// remove adds the deletion of a key.
func (p *plan) remove(i int, op *kvOp, s *keyState) error {
	native := &kv.Op{Kind: kv.OpDelete, Key: []byte(op.Key)}
	if op.Verb == "delete-cas" && !s.exists {
		p.requireUnchanged(op.Key, s)
	} else if op.Verb == "delete-cas" {
		if s.changed || s.modify != op.Index {
			return p.fail(i, "failed to delete key %q, index is stale", op.Key)
		}
		native.Cas = new(op.Index)
	}
	*s = keyState{changed: true}
	return p.run(i, native, false, false)
}

func (p *plan) deleteTree(i int, prefix []byte) error {
	for key, s := range p.keys {
		if strings.HasPrefix(key, string(prefix)) {
			*s = keyState{changed: true}
		}
	}
	p.cleared = append(p.cleared, string(prefix))
	return p.run(i, &kv.Op{Kind: kv.OpDeletePrefix, Key: prefix}, false, false)
}

// write adds an operation that writes a value.
func (p *plan) write(i int, op *kvOp, s *keyState) error {
	native := &kv.Op{Kind: kv.OpSet, Key: []byte(op.Key), Value: op.Value, Flags: op.Flags, UnlessSame: true}
	holder := s.session
	switch op.Verb {
	case "cas":
		// A key that this transaction has written gets a new index, which the client cannot know.
		rewritten := s.exists && s.changed
		if rewritten || s.modify != op.Index {
			return p.fail(i, "failed to set key %q, index is stale", op.Key)
		}
		native.Cas = new(op.Index)
	case "lock":
		if op.Session == "" {
			return p.fail(i, "failed to lock key %q: missing session", op.Key)
		}
		if holder != "" && holder != op.Session {
			return p.fail(i, "failed to lock key %q, lock is already held", op.Key)
		}
		native.Kind = kv.OpAcquire
		native.Session = op.Session
		holder = op.Session
	case "unlock":
		if op.Session == "" {
			return p.fail(i, "failed to unlock key %q: missing session", op.Key)
		}
		if holder != op.Session {
			return p.fail(i, "failed to unlock key %q, lock isn't held by this session", op.Key)
		}
		native.Kind = kv.OpRelease
		native.Session = op.Session
		native.HasValue = true
		native.UnlessSame = false
		holder = ""
	}
	*s = keyState{exists: true, changed: true, session: holder, modify: s.modify}
	return p.run(i, native, true, false)
}

// changesTree reports whether one of the operations may change a key under a prefix.
func changesTree(ops []*kv.Op, prefix []byte) bool {
	return slices.ContainsFunc(ops, func(op *kv.Op) bool {
		writesInside := op.Kind != kv.OpGet && bytes.HasPrefix(op.Key, prefix)
		deletesParent := op.Kind == kv.OpDeletePrefix && bytes.HasPrefix(prefix, op.Key)
		return writesInside || deletesParent
	})
}

// readsBefore reports whether a result is a tree that later operations change. A tree can have any
// size, so it is not read by the log entry, but from the version before or after that.
func (p *plan) readsBefore(r result) bool { return r.tree && changesTree(p.txn.Then[r.op:], r.key) }

// checkTrees refuses a tree that neither of these versions has.
func (p *plan) checkTrees() error {
	for _, r := range p.results {
		if p.readsBefore(r) && changesTree(p.txn.Then[:r.op], r.key) {
			return refuse("get-tree of %q is between two writes to that tree: move it before or after all of them",
				r.key)
		}
	}
	return nil
}

// read passes the entry of a result to add: from the native transaction, or from the view if that
// was not needed.
func (r *result) read(
	v service.View, p *plan, res *kv.TxnResult, add func(key []byte, rec keyed, value []byte) error,
) error {
	var entry interface {
		keyed
		GetValue() []byte
	}
	if op := p.txn.Then[r.op]; res != nil {
		if op.Kind != kv.OpGet {
			res.Results[r.op].Flags = op.Flags
		}
		entry = res.Results[r.op]
	} else {
		rec, err := v.KV(op.Key)
		switch {
		case errors.Is(err, kv.ErrKeyNotFound): // get-or-empty
			entry = new(record.KV)
		case err != nil:
			return err
		default:
			entry = rec
		}
	}
	if !r.value {
		return add(r.key, entry, nil)
	}
	return add(r.key, entry, entry.GetValue())
}
