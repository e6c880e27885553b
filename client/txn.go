package client

import (
	"context"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire/kvproto"
)

// Txn builds a transaction: one log entry, all or nothing. If every Compare holds, the operations
// of Then run, else those of Else; without Compare, Then. Operations see the earlier ones. If the
// CAS of an operation does not hold, the transaction fails with ErrCASConflict, and Error.Op is the
// number of the operation.
//
//	result, err := c.Txn().
//		If(client.CompareModifyIndex("lock", "=", 0)).
//		Then(client.OpSet("lock", []byte("me")), client.OpGet("config")).
//		Else(client.OpGet("lock")).
//		Commit(ctx)
type Txn struct {
	client  *Client
	compare []Compare
	then    []Op
	els     []Op
}

// Txn starts a transaction.
func (c *Client) Txn() *Txn { return &Txn{client: c} }

// If adds conditions; all must hold.
func (t *Txn) If(compares ...Compare) *Txn {
	t.compare = append(t.compare, compares...)
	return t
}

// Then adds operations that run if the conditions hold.
func (t *Txn) Then(ops ...Op) *Txn {
	t.then = append(t.then, ops...)
	return t
}

// Else adds operations that run if a condition does not hold.
func (t *Txn) Else(ops ...Op) *Txn {
	t.els = append(t.els, ops...)
	return t
}

// Compare is a condition on one key; see CompareValue, CompareModifyIndex,
// CompareCreateIndex, CompareExists, CompareSession, CompareLockIndex and [Lock.Guard].
type Compare struct {
	key, target, op string
	value           any   // a []byte, a uint64 or a bool
	guarded         *Lock // ends if the condition fails; nil for other conditions than a guard
}

// CompareValue compares the key's value; op is =, !=, < or > in byte order. An absent
// key has no value: only != holds.
func CompareValue(key, op string, value []byte) Compare {
	return Compare{key: key, target: "value", op: op, value: value}
}

// CompareModifyIndex compares the key's modify index; an absent key has 0.
func CompareModifyIndex(key, op string, index uint64) Compare {
	return Compare{key: key, target: "modify_index", op: op, value: index}
}

// CompareCreateIndex compares the key's create index; an absent key has 0.
func CompareCreateIndex(key, op string, index uint64) Compare {
	return Compare{key: key, target: "create_index", op: op, value: index}
}

// CompareExists compares whether the key exists.
func CompareExists(key string, exists bool) Compare {
	return Compare{key: key, target: "exists", op: "=", value: exists}
}

// CompareSession compares the id of the session that holds the key; op is = or !=, and "" means no
// holder. A session can lose a lock and acquire it again, so guard writes with CompareLockIndex.
func CompareSession(key, op, session string) Compare {
	return Compare{key: key, target: "session", op: op, value: []byte(session)}
}

// CompareLockIndex compares the fencing token of the key's holder. A key without a holder has 0.
// With "=" it is the condition of [Lock.Guard], for a token from Acquire or from another process.
func CompareLockIndex(key, op string, token uint64) Compare {
	return Compare{key: key, target: "lock_index", op: op, value: token}
}

// Op is one operation of a transaction; see OpSet, OpGet, OpAdd, OpDelete, OpDeletePrefix,
// OpAcquire, OpRelease.
type Op struct {
	kind, key string
	value     []byte
	cas       *uint64
	flags     uint64
	ttl       time.Duration
	session   string
	delta     *int64
}

// OpSet writes a key.
func OpSet(key string, value []byte) Op {
	if value == nil {
		value = []byte{}
	}
	return Op{kind: "set", key: key, value: value}
}

// OpAcquire writes a key and makes the session its holder. ErrLockHeld, ErrLockDelay
// or ErrSessionNotFound fail the whole transaction.
func OpAcquire(key string, value []byte, session string) Op {
	op := OpSet(key, value)
	op.kind = "acquire"
	op.session = session
	return op
}

// OpRelease releases a key that the session holds. ErrNotHolder fails the whole transaction.
func OpRelease(key, session string) Op { return Op{kind: "release", key: key, session: session} }

// OpAdd adds to the integer in a key, as [Client.Add] does. OpResult.Sum has the new value.
// ErrNotInteger or ErrOverflow fail the whole transaction.
func OpAdd(key string, delta int64) Op { return Op{kind: "add", key: key, delta: &delta} }

// OpGet reads a key.
func OpGet(key string) Op { return Op{kind: "get", key: key} }

// OpDelete removes a key.
func OpDelete(key string) Op { return Op{kind: "delete", key: key} }

// OpDeletePrefix removes every key that starts with prefix.
func OpDeletePrefix(prefix string) Op { return Op{kind: "delete_prefix", key: prefix} }

// WithCAS makes the operation depend on the key's modify index; 0 = the key is absent.
func (o Op) WithCAS(index uint64) Op {
	o.cas = &index
	return o
}

// WithFlags sets the flags a set writes.
func (o Op) WithFlags(flags uint64) Op {
	o.flags = flags
	return o
}

// WithTTL sets the TTL of the key that a set or acquire writes. An add sets it only if the key has
// none.
func (o Op) WithTTL(d time.Duration) Op {
	o.ttl = d
	return o
}

// TxnResult is the result of a transaction.
type TxnResult struct {
	// Succeeded is true if the conditions held and Then ran, and false if Else ran.
	Succeeded bool `json:"succeeded"`
	// FailedCompare is the number of the first condition that did not hold, from 0, if Else ran.
	FailedCompare int `json:"failed_compare,omitempty"`
	// Index is the index of the transaction.
	Index uint64 `json:"index"`
	// Results has one per operation that ran, in order.
	Results []OpResult `json:"results"`
}

// Commit runs the transaction. A condition that does not hold is not an error: check
// TxnResult.Succeeded. Options: Message, IdempotencyKey, WithMeta.
func (t *Txn) Commit(ctx context.Context, options ...WriteOption) (TxnResult, error) {
	txn, err := t.protobuf()
	if err != nil {
		return TxnResult{}, err
	}
	body, err := txn.MarshalVT()
	if err != nil {
		return TxnResult{}, apicall.BadRequest("encoding the transaction: %v", err)
	}
	req := &request{Method: "POST", Path: "/txn", Body: body, ContentType: kvproto.ContentType}
	// A batch cannot return values, and its other calls must not wait for a large deletion.
	goesAlone := func(op Op) bool { return op.kind == "get" || op.kind == "delete_prefix" }
	if !slices.ContainsFunc(t.then, goesAlone) && !slices.ContainsFunc(t.els, goesAlone) {
		req.BulkOp = kvproto.Op{Op: "txn", Txn: txn}
	}
	result, err := t.client.fetch[TxnResult](ctx, req.applyWrite(options))
	if err != nil || result.Succeeded {
		return result, err
	}
	// The caller reads Lock.Err next, and the lock's monitor may not have seen the loss yet.
	for i, cmp := range t.compare {
		if i == result.FailedCompare && cmp.guarded != nil {
			cmp.guarded.keeper.lose(errGuardFailed)
		}
	}
	return result, nil
}

// CommitJSON runs a transaction given as a JSON document of the HTTP API. The option Message
// replaces the message in the document.
func (c *Client) CommitJSON(ctx context.Context, doc []byte, options ...WriteOption) (TxnResult, error) {
	req := &request{Method: "POST", Path: "/txn", Body: doc, ContentType: "application/json"}
	return c.fetch[TxnResult](ctx, req.applyWrite(options))
}

func (t *Txn) protobuf() (txn *kvproto.Txn, err error) {
	txn = new(kvproto.Txn)
	for _, cmp := range t.compare {
		if err := checkKey(cmp.key); err != nil {
			return nil, err
		}
		txn.Compare = append(txn.Compare, cmp.protobuf())
	}
	txn.Then, err = protobufOps(t.then)
	if err != nil {
		return nil, err
	}
	txn.Else, err = protobufOps(t.els)
	return txn, err
}

func (c Compare) protobuf() *kvproto.Compare {
	m := &kvproto.Compare{Key: []byte(c.key), Target: c.target, Op: c.op}
	switch value := c.value.(type) {
	case []byte:
		m.Operand = &kvproto.Compare_Value{Value: value}
	case uint64:
		m.Operand = &kvproto.Compare_Index{Index: value}
	case bool:
		m.Operand = &kvproto.Compare_Exists{Exists: value}
	}
	return m
}

func protobufOps(ops []Op) ([]*kvproto.Op, error) {
	messages := make([]*kvproto.Op, len(ops))
	for i, op := range ops {
		if err := checkKey(op.key); err != nil {
			return nil, err
		}
		messages[i] = &kvproto.Op{
			Op:       op.kind,
			Key:      []byte(op.key),
			Value:    op.value,
			Cas:      op.cas,
			Flags:    op.flags,
			TtlNanos: int64(op.ttl),
			Session:  op.session,
			Delta:    op.delta,
		}
	}
	return messages, nil
}
