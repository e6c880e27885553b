package consul

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/record"
)

const (
	maxTxnOps = 128
	// maxTxnBody leaves room for the largest log entry in base64.
	maxTxnBody = command.MaxEntryBytes/3*4 + 128<<10
	// txnTries is how often a transaction is tried while others change the keys that its conditions are about.
	txnTries = 16
)

// txnOp is one operation of a transaction; one field is set.
type txnOp struct {
	KV                   *kvOp
	Node, Service, Check json.RawMessage // a registryOp
}

type kvOp struct {
	Verb, Key, Session string
	Value              []byte
	Flags, Index       uint64
}

// txn is PUT /v1/txn.
//
// Consul names every operation that fails, and its operations have conditions that a native transaction does not have.
// So each operation is first checked against the current state (plan). If all of them may run, the native transaction
// compares the keys that this depended on; if one has changed meanwhile, everything is done again.
func (c *call) txn() error {
	body, err := c.Body("Transaction", maxTxnBody)
	if err != nil {
		return err
	}
	var ops []txnOp
	if err := json.Unmarshal(body, &ops); err != nil {
		return refuse("Failed to parse body: %v", err)
	}
	if len(ops) > maxTxnOps {
		return api.Fail(http.StatusRequestEntityTooLarge, "too_large", fmt.Sprintf("Transaction contains too many operations (%d > %d)", len(ops), maxTxnOps))
	}
	for _, op := range ops { // to the plan, a key that the token may not read looks like a missing one
		if kv := op.KV; kv != nil && kv.Key != "" && !strings.HasSuffix(kv.Verb, "-tree") {
			if err := c.Require(api.OnNamed(acl.Keys, acl.Read, kv.Key)); err != nil {
				return err
			}
		}
	}
	for range txnTries {
		done, err := c.tryTxn(ops)
		if done || err != nil {
			return err
		}
	}
	return refuse500("conflict: the data changed during all %d attempts; nothing was written: send the request again", txnTries)
}

func (c *call) tryTxn(ops []txnOp) (done bool, err error) {
	v, _, err := c.Read(api.ReadRequest{})
	if err != nil {
		return false, err
	}
	defer v.Close()
	p := newPlan(v)
	if slices.ContainsFunc(ops, func(op txnOp) bool { return op.KV == nil }) {
		if p.edit, err = c.newEdit(); err != nil {
			return false, err
		}
		defer p.edit.view.Close()
	}
	for i, op := range ops {
		if op.KV != nil {
			err = p.add(i, op.KV)
		} else {
			err = p.addRegistry(i, op)
		}
		if err != nil {
			return false, err
		}
	}
	if err := p.checkTrees(); err != nil {
		return false, err
	}
	c.describe(v.Index())
	if len(p.failures) > 0 {
		return true, c.txnFailed(p.failures)
	}
	if !p.writes && (p.edit == nil || len(p.edit.batch().Parts) == 0) { // the view has all of it at one index
		return true, c.txnResults(v, v, p, nil)
	}
	res, failed, again, err := c.applyPlan(p)
	if failed != nil {
		return true, c.txnFailed([]failedOp{*failed})
	}
	if again || err != nil {
		return false, err
	}
	return true, c.txnApplied(p, res)
}

// txnApplied answers a transaction that was applied.
func (c *call) txnApplied(p *plan, res *command.Result) (err error) {
	var views [2]api.View // before and after the entry
	if slices.ContainsFunc(p.results, func(r result) bool { return r.tree || r.shown != nil }) {
		for i, at := range [...]uint64{res.Index - 1, res.Index} {
			if views[i], _, err = c.Read(api.ReadRequest{At: at}); err != nil {
				return refuse500("the transaction was applied at index %d, but reading its results failed: %v", res.Index, err)
			}
			defer views[i].Close()
		}
	}
	c.describe(res.Index)
	return c.txnResults(views[0], views[1], p, res)
}

// failedOp says why an operation cannot run.
type failedOp struct {
	OpIndex int
	What    string
}

func (c *call) txnFailed(failures []failedOp) error {
	return c.replyWith(http.StatusConflict, struct {
		Results []struct{}
		Errors  []failedOp
	}{nil, failures})
}

// refusal returns why an operation was refused when the transaction was applied; "" = it was not.
func refusal(p *plan, res *command.Result) string {
	if res == nil || int(res.FailedOp) >= len(p.txn.Then) {
		return ""
	}
	op := p.txn.Then[res.FailedOp]
	switch res.Code {
	case command.Result_CAS_CONFLICT:
		return fmt.Sprintf("failed to %s key %q, index is stale", verbOf(op), op.Key)
	case command.Result_LOCK_HELD, command.Result_LOCK_DELAY:
		return fmt.Sprintf("failed to lock key %q, lock is already held or has a delay", op.Key)
	case command.Result_NOT_HOLDER:
		return fmt.Sprintf("failed to unlock key %q, lock isn't held by this session", op.Key)
	case command.Result_SESSION_NOT_FOUND:
		return fmt.Sprintf("failed to lock key %q: invalid session %q", op.Key, op.Session)
	}
	return ""
}

func verbOf(op *command.Op) string {
	if op.Kind == command.Op_DELETE {
		return "delete"
	}
	return "set"
}

// txnResults answers with the results. res is nil if the transaction only reads.
func (c *call) txnResults(before, after api.View, p *plan, res *command.Result) (err error) {
	out := append(c.Buffer(), `{"Results":[`...)
	n := 0
	next := func() []byte {
		n++
		return append(out, comma(n-1)...)
	}
	add := func(key []byte, kv keyed, value []byte) (err error) {
		out, err = c.Push(append(c.appendEntry(append(next(), `{"KV":`...), key, kv, value), '}'))
		return err
	}
	addStored := func(key []byte, kv *record.KV) error { return add(key, kv, kv.Value) }
	for _, r := range p.results {
		switch {
		case r.shown != nil:
			out, err = c.appendShown(next(), after, r.shown)
		case p.readsBefore(r):
			err = eachEntry(before, r.key, addStored)
		case r.tree:
			err = eachEntry(after, r.key, addStored)
		default:
			err = r.read(after, p, res, add)
		}
		if err != nil {
			return err
		}
	}
	return c.End(c.indented(append(out, `],"Errors":null}`...)))
}
