package kv

import (
	"context"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/request"
)

// CAS is a condition on the modify index of a key. The zero value is no condition.
type CAS struct {
	// Index is the modify index that the key must have; 0 = the key must not exist.
	Index uint64
	Given bool
}

// Put is a write of one key.
type Put struct {
	Key, Value []byte
	Flags      uint64
	CAS        CAS
	// TTL is how long the key lives; 0 = until it is deleted. A release has none.
	TTL time.Duration
	// Kind is OpSet, or OpAcquire or OpRelease with a Session.
	Kind    OpKind
	Session string
	// Queued makes an acquisition wait for its turn among the sessions that want the key. It is
	// refused if the key is still taken after Wait.
	Queued bool
	Wait   time.Duration
	// KeepValue makes a release or a queued acquisition leave the value, the flags and the TTL
	// unchanged.
	KeepValue bool
	// UnlessSame keeps the modify index if a set or an acquisition would change nothing.
	UnlessSame bool
}

// Put writes a key, for which the caller needs write permission. The result has the key's indexes
// and its holder. If the condition fails, the error is cas_conflict or exists. A lock can also fail
// with lock_held, lock_delay, not_holder, session_not_found or limit_reached.
func (k *KV) Put(ctx context.Context, c *request.Caller, p Put) (*OpResult, error) {
	op := &Op{Kind: p.Kind, Key: p.Key, Value: p.Value, Flags: p.Flags, Ttl: int64(p.TTL), Session: p.Session}
	txn := single(op, p.CAS)
	if p.Kind == OpRelease {
		op.HasValue = !p.KeepValue
	} else {
		op.UnlessSame = p.UnlessSame
	}
	var res *TxnResult
	var err error
	if p.Kind == OpAcquire {
		res, err = k.acquire(ctx, c, &p, txn)
	} else {
		res, err = k.applyTxn(ctx, c, txn)
	}
	if err != nil {
		return nil, err
	}
	return res.Results[0], nil
}

// Addition is a change of the decimal integer in one key.
type Addition struct {
	Key   []byte
	Delta int64
	CAS   CAS
	// TTL is how long the key lives, unless it has a TTL already; 0 = no change.
	TTL time.Duration
}

// Add adds to a key, for which the caller needs write permission. A missing key counts as 0. The
// result has the sum and the key's indexes. Errors: not_integer, overflow, cas_conflict, exists.
func (k *KV) Add(ctx context.Context, c *request.Caller, a Addition) (*OpResult, error) {
	txn := single(&Op{Kind: OpAdd, Key: a.Key, Delta: a.Delta, Ttl: int64(a.TTL)}, a.CAS)
	res, err := k.applyTxn(ctx, c, txn)
	if err != nil {
		return nil, err
	}
	return res.Results[0], nil
}

// Delete deletes a key, for which the caller needs write permission. It reports whether the key
// existed, also if the condition fails with cas_conflict or exists.
func (k *KV) Delete(ctx context.Context, c *request.Caller, key []byte, cas CAS) (existed bool, err error) {
	res, err := k.applyTxn(ctx, c, single(&Op{Kind: OpDelete, Key: key}, cas))
	if err != nil {
		return res.GetExists(), err
	}
	return res.Results[0].Found, nil
}

// DeletePrefix deletes all keys with a prefix in one write; the empty prefix means every key. The
// caller needs write permission for every key with the prefix, whether it exists or not.
func (k *KV) DeletePrefix(ctx context.Context, c *request.Caller, prefix []byte) (wire.PrefixDeleted, error) {
	res, err := k.applyTxn(ctx, c, single(&Op{Kind: OpDeletePrefix, Key: prefix}, CAS{}))
	if err != nil {
		return wire.PrefixDeleted{}, err
	}
	result := res.Results[0]
	return wire.PrefixDeleted{Deleted: result.Deleted, AtLeast: result.Uncounted, Index: res.Index}, nil
}

// single returns a transaction of one operation.
func single(op *Op, cas CAS) *Txn {
	if cas.Given {
		op.Cas = new(cas.Index)
	}
	return &Txn{Then: []*Op{op}}
}
