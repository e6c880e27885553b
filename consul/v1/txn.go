package v1

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/kv"
)

const (
	maxTxnOps = 128
	// maxTxnBody is enough for the largest log entry in base64.
	maxTxnBody = keys.MaxEntryBytes/3*4 + 128<<10
	// txnTries is how often a transaction is tried while others change the keys that its conditions
	// are about.
	txnTries = 16
	// resultMemory is the usual memory for sending one large result, in bytes. A transaction waits
	// for it before it is applied.
	resultMemory = 2 * keys.MaxValueLen
)

// txnOp is one operation of a transaction; one field is set.
type txnOp struct {
	KV                   *kvOp
	Node, Service, Check json.RawMessage // a registryOp
}

type kvOp struct {
	tenancy
	Verb, Key, Session string
	Value              []byte
	Flags, Index       uint64
}

// txn is PUT /v1/txn.
//
// Consul names every operation that fails, and its operations have conditions that a native
// transaction does not have. So each operation is first checked against the current state (plan).
// If all of them may run, the native transaction compares the keys that this depended on; if one
// has changed meanwhile, everything is done again.
func (c serverCall) txn() error {
	if err := c.ReadJSON("Transaction", maxTxnBody); err != nil {
		return err
	}
	ops, err := decodeTxn(c.Body)
	if err != nil {
		return err
	}
	if slices.ContainsFunc(ops, hasLargeResult) {
		if err := c.Ticket().Take(admission.Planned, resultMemory); err != nil {
			return err
		}
	}
	for range txnTries {
		done, err := c.tryTxn(ops)
		if done || err != nil {
			return err
		}
	}
	return refuse500("conflict: the data changed during all %d attempts; nothing was written: send the request again",
		txnTries)
}

// decodeTxn refuses every field that it would drop, because that could be a condition.
func decodeTxn(body []byte) (ops []txnOp, err error) {
	strict := jsonv2.JoinOptions(jsonv2.RejectUnknownMembers(true), jsontext.AllowDuplicateNames(false))
	if err := jsonv2.Unmarshal(body, &ops, json.DefaultOptionsV1(), strict); err != nil {
		return nil, refuse("Failed to parse body: %.300v", err)
	}
	if len(ops) > maxTxnOps {
		return nil, api.Fail(http.StatusRequestEntityTooLarge, "too_large",
			fmt.Sprintf("Transaction contains too many operations (%d > %d)", len(ops), maxTxnOps))
	}
	for i, op := range ops {
		kinds := []bool{op.KV != nil, given(op.Node), given(op.Service), given(op.Check)}
		if first := slices.Index(kinds, true); first < 0 || slices.Contains(kinds[first+1:], true) {
			return nil, refuse("Invalid operation %d: it must have one of KV, Node, Service and Check", i)
		}
		if op.KV != nil && len(op.KV.Value) > keys.MaxValueLen {
			// Vault and OpenBao search for the words "is too large".
			return nil, apierror.New("too_large", "Value for key %.200q is too large (%d > %d bytes)",
				op.KV.Key, len(op.KV.Value), keys.MaxValueLen)
		}
	}
	return ops, nil
}

func hasLargeResult(op txnOp) bool { return op.KV == nil || strings.HasPrefix(op.KV.Verb, "get") }

// keysOf returns the single keys of a transaction. The caller must be allowed to read them, because
// a hidden key would look like a missing one to the plan.
func keysOf(ops []txnOp) (all [][]byte) {
	for _, op := range ops {
		if keyOp := op.KV; keyOp != nil && keyOp.Key != "" && !strings.HasSuffix(keyOp.Verb, "-tree") {
			all = append(all, []byte(keyOp.Key))
		}
	}
	return all
}

func (c serverCall) tryTxn(ops []txnOp) (done bool, err error) {
	var edit *catalog.Txn
	if slices.ContainsFunc(ops, func(op txnOp) bool { return op.KV == nil }) {
		edit, err = c.ops.Begin(c.Context(), c.Caller())
		if err != nil {
			return false, err
		}
	}
	v, err := c.svc.KV.Open(c.Context(), c.Caller(), service.ReadOptions{}, keysOf(ops)...)
	if err != nil {
		return false, err
	}
	defer v.Close()
	p := &plan{view: v, edit: edit, keys: map[string]*keyState{}}
	for i, op := range ops {
		if op.KV != nil {
			err = p.add(i, op.KV)
		} else {
			err = p.addRegistry(c.frontend, i, op)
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
	var res *kv.TxnResult
	switch {
	case p.edit != nil && (p.writes || p.edit.Writes()):
		res, err = p.edit.Commit(c.Context(), &p.txn)
	case p.writes:
		res, err = c.svc.KV.Txn(c.Context(), c.Caller(), &p.txn)
	default: // the view has all results at one index
		return true, c.txnResults(v, v, p, nil)
	}
	if reason := p.refusal(res, c.codeOf(err)); reason != "" {
		return true, c.txnFailed([]failedOp{{p.opOf[res.FailedOp], reason}})
	}
	if c.codeOf(err) == "registry_full" { // clients decode a response with status 409 as JSON
		first := slices.IndexFunc(ops, func(op txnOp) bool { return op.KV == nil })
		return true, c.txnFailed([]failedOp{{first, err.Error()}})
	}
	if err != nil || !res.Succeeded {
		return false, err
	}
	return true, c.txnApplied(p, res)
}

// txnApplied responds to a transaction that was applied.
func (c serverCall) txnApplied(p *plan, res *kv.TxnResult) (err error) {
	var views [2]service.View // before and after the entry
	if slices.ContainsFunc(p.results, func(r result) bool { return r.tree || r.shown != nil }) {
		for i, at := range [...]uint64{res.Index - 1, res.Index} {
			views[i], _, err = c.svc.Read(c.Context(), c.Caller(), service.ReadOptions{At: wire.Point{Index: at}})
			if err != nil {
				return refuse500("the transaction was applied at index %d, but reading its results failed: %v",
					res.Index, err)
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

func (c serverCall) txnFailed(failures []failedOp) error {
	return c.replyWith(http.StatusConflict, struct {
		Results []struct{}
		Errors  []failedOp
	}{nil, failures})
}

// refusal returns why an operation was refused when the transaction was applied; "" = it was not.
// code is that of the error.
func (p *plan) refusal(res *kv.TxnResult, code string) string {
	if res == nil || int(res.FailedOp) >= len(p.txn.Then) {
		return ""
	}
	op := p.txn.Then[res.FailedOp]
	switch code {
	case "cas_conflict", "exists":
		return fmt.Sprintf("failed to %s key %q, index is stale", verbOf(op), op.Key)
	case "lock_held", "lock_delay":
		return fmt.Sprintf("failed to lock key %q, lock is already held or has a delay", op.Key)
	case "not_holder":
		return fmt.Sprintf("failed to unlock key %q, lock isn't held by this session", op.Key)
	case "session_not_found":
		return fmt.Sprintf("failed to lock key %q: invalid session %q", op.Key, op.Session)
	}
	return ""
}

func verbOf(op *kv.Op) string {
	if op.Kind == kv.OpDelete {
		return "delete"
	}
	return "set"
}

// txnResults responds with the results. res is nil if the transaction only reads.
func (c serverCall) txnResults(before, after service.View, p *plan, res *kv.TxnResult) (err error) {
	c.Out = append(c.Out[:0], `{"Results":[`...)
	n := 0
	next := func() []byte {
		n++
		return append(c.Out, jsonwire.Comma(n-1)...)
	}
	add := func(key []byte, rec keyed, value []byte) error {
		c.Out = append(c.appendEntry(append(next(), `{"KV":`...), key, rec, value), '}')
		return c.Push()
	}
	addStored := func(key []byte, rec *record.KV) error { return add(key, rec, rec.Value) }
	for _, r := range p.results {
		switch {
		case r.shown != nil:
			c.Out, err = c.appendRegistryResult(next(), after, r.shown)
			if err == nil {
				err = c.Push()
			}
		case p.readsBefore(r):
			err = c.eachEntry(before, r.key, addStored)
		case r.tree:
			err = c.eachEntry(after, r.key, addStored)
		default:
			err = r.read(after, p, res, add)
		}
		if err != nil {
			return err
		}
	}
	c.Out = c.indented(append(c.Out, `],"Errors":null}`...))
	return c.End()
}
