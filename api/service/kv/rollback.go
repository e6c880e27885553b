package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/api/internal/admission"
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/internal/request"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

const (
	// rollbackGrace is how long the target of a rollback stays in the history afterwards. The
	// rollback's own writes may exceed the history's limit, and it may be repeated or undone.
	rollbackGrace = 10 * time.Minute
	// rollbackChunk bounds the keys and values of one entry, in bytes.
	rollbackChunk = command.MaxKeyLen + command.MaxValueLen
	// maxLeftKeys is how many skipped keys, and how many conflicts, a result names.
	maxLeftKeys = 10
)

// RollbackOptions selects the keys and the target of a rollback.
type RollbackOptions struct {
	// Prefix selects the keys; empty = all keys.
	Prefix []byte
	// To is the index whose state the keys get. From is the index whose state is replaced; 0 = the
	// newest. Writes after From are kept.
	To, From wire.Point
	// DryRun only counts the keys.
	DryRun bool
}

// Rollback gives the keys with a prefix the values that they had at an earlier index. It runs as a
// job and is not atomic: after an error a part may be written, and the call may be repeated with
// the same From. The error is compacted if the history does not reach back to To.
//
// The caller needs write permission for every key with the prefix. With hidden keys the result
// would be a state that never existed.
func (k *KV) Rollback(ctx context.Context, c *request.Caller, o RollbackOptions) (wire.RolledBack, error) {
	if err := cmp.Or(o.check(c), request.Require(c, permission.OnAll(acl.Keys, acl.Write).For(o.Prefix))); err != nil {
		return wire.RolledBack{}, err
	}
	if len(o.Prefix) > 0 {
		c.AddSubject(o.Prefix)
	}
	if o.DryRun {
		request.SkipAudit(c)
	}
	job, end, err := request.BeginJob(ctx, c, admission.TransferJob)
	if err != nil {
		return wire.RolledBack{}, err
	}
	defer end()
	r := rollback{KV: k, c: c, job: job, writer: request.NewChunkWriter(ctx, job, c), options: o}
	err = r.run(ctx)
	if errors.Is(err, raftstore.ErrOutcomeUnknown) {
		return wire.RolledBack{}, err
	}
	if err != nil {
		return wire.RolledBack{}, cmp.Or(apierror.Ended(job), err)
	}
	return r.result, nil
}

func (o *RollbackOptions) check(c *request.Caller) error {
	switch {
	case o.To.IsZero():
		return apierror.BadRequest("to must be an index, from 1 on")
	case c.IdempotencyKey != "":
		return apierror.BadRequest("a rollback has no Idempotency-Key, because it is many writes; it may be repeated without one")
	}
	return apierror.CheckPrefix("prefix", o.Prefix)
}

// rollback compares two views, which pin the history, and writes the differences as ordinary
// transactions.
type rollback struct {
	*KV
	c        *request.Caller
	job      context.Context
	writer   *request.ChunkWriter
	options  RollbackOptions
	from, to request.View

	ops    []*command.Op // the next chunk; each has the modify index in from as its condition
	size   int
	result wire.RolledBack
}

func (r *rollback) run(ctx context.Context) (err error) {
	r.from, _, err = r.backend.Read(ctx, r.c, request.ReadOptions{At: r.options.From})
	if err != nil {
		return err
	}
	defer r.from.Close()
	r.result.From = r.from.Index()
	to, err := request.Resolve(r.from, r.options.To)
	if err != nil {
		return err
	}
	r.result.To = to
	if to > r.result.From {
		return apierror.BadRequest("cannot roll back from index %d to the later index %d", r.result.From, to)
	}
	r.to, err = r.node.ViewAt(to)
	if err != nil {
		return err
	}
	defer r.to.Close()
	defer func() {
		if r.writer.LastIndex() > 0 {
			r.node.KeepHistory(to, rollbackGrace)
		}
	}()
	if err := r.scan(r.to, r.from, r.restore); err != nil {
		return err
	}
	if err := r.scan(r.from, r.to, r.remove); err != nil {
		return err
	}
	return r.flush()
}

// scan visits each key of v below the prefix, with its records in v and in other. inOther is nil if
// other does not have the key.
func (r *rollback) scan(v, other request.View, visit func(key []byte, inV, inOther *record.KV) error) error {
	_, err := Walk(r.c, v, ListOptions{Prefix: r.options.Prefix, Values: true}, func(key []byte, inV *record.KV) error {
		inOther, err := request.OptionalKV(other, key)
		if err := cmp.Or(r.job.Err(), err); err != nil {
			return err
		}
		return visit(key, inV, inOther)
	})
	return err
}

// restore writes a key that existed at the target, with its original deadline and without a holder.
func (r *rollback) restore(key []byte, old, current *record.KV) error {
	op := &command.Op{Kind: command.Op_SET, Key: key, Value: old.Value, Flags: old.Flags}
	expired := false
	if old.Deadline != 0 {
		left := time.Duration(old.Deadline - r.node.ClusterTime())
		op.Ttl = int64(min(max(left, command.MinTTL), command.MaxTTL))
		expired = left <= 0
	}
	if hasResult(current, op) {
		r.result.Unchanged++
		return nil
	}
	switch ephemeral, err := r.ephemeral(old); {
	case err != nil:
		return err
	case ephemeral, expired:
		leave(key, &r.result.Skipped, &r.result.SkippedKeys)
		return nil
	}
	return r.add(op, current)
}

// ephemeral reports whether a key was to end with its session. Without the session it would stay
// forever.
func (r *rollback) ephemeral(old *record.KV) (bool, error) {
	if old.Session == "" {
		return false, nil
	}
	s, _, err := r.to.Session(old.Session)
	if errors.Is(err, registry.ErrSessionNotFound) {
		return true, nil
	}
	return s.GetBehavior() == uint32(command.SessionCreate_DELETE), err
}

// remove deletes a key that did not exist at the target.
func (r *rollback) remove(key []byte, current, old *record.KV) error {
	if old != nil {
		return nil
	}
	return r.add(&command.Op{Kind: command.Op_DELETE, Key: key}, current)
}

// hasResult reports whether a key is already as op would leave it. The length of a TTL is ignored.
func hasResult(kv *record.KV, op *command.Op) bool {
	if op.Kind == command.Op_DELETE {
		return kv == nil
	}
	return kv != nil && bytes.Equal(kv.Value, op.Value) && kv.Flags == op.Flags && (kv.Deadline == 0) == (op.Ttl == 0)
}

// add adds an operation to the chunk, unless a session holds its key.
func (r *rollback) add(op *command.Op, current *record.KV) error {
	if current.GetSession() != "" {
		leave(op.Key, &r.result.Skipped, &r.result.SkippedKeys)
		return nil
	}
	size := len(op.Key) + len(op.Value)
	if len(r.ops) == command.MaxOps || r.size+size > rollbackChunk {
		if err := r.flush(); err != nil {
			return err
		}
	}
	op.Key = bytes.Clone(op.Key)
	op.Value = bytes.Clone(op.Value)
	op.Cas = new(current.GetModifyIndex())
	r.ops = append(r.ops, op)
	r.size += size
	return nil
}

// flush applies the chunk, without the keys that have changed since from.
func (r *rollback) flush() error {
	ops := r.ops
	r.ops, r.size = nil, 0
	for len(ops) > 0 && !r.options.DryRun {
		if err := r.mayContinue(); err != nil {
			return err
		}
		txn := &command.Txn{Then: ops}
		res, err := r.writer.Apply(command.Type_TYPE_TXN, txn)
		if err != nil {
			return err
		}
		if res.Code == command.Result_OK {
			break
		}
		if res.Code != command.Result_CAS_CONFLICT {
			return apierror.OfResult(txn, res)
		}
		ops, err = r.withoutChanged(ops)
		if err != nil {
			return err
		}
	}
	for _, op := range ops {
		r.count(op)
	}
	return nil
}

// mayContinue returns an error if the request has ended, the token has lost its permission, or a
// restore has replaced the data that the open views show.
func (r *rollback) mayContinue() error {
	v, err := r.node.ViewAt(r.to.Index())
	if err != nil {
		return err
	}
	v.Close()
	return cmp.Or(r.job.Err(), request.Recheck(r.c))
}

// withoutChanged returns the operations whose conditions still hold, and counts the others.
func (r *rollback) withoutChanged(ops []*command.Op) (rest []*command.Op, err error) {
	v, err := r.writer.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	for _, op := range ops {
		switch kv, err := request.OptionalKV(v, op.Key); {
		case err != nil:
			return nil, err
		case kv.GetModifyIndex() == op.GetCas():
			rest = append(rest, op)
		case hasResult(kv, op): // for example from an earlier attempt
			r.count(op)
		default:
			leave(op.Key, &r.result.Conflicts, &r.result.ConflictKeys)
		}
	}
	return rest, nil
}

// count adds an operation that has taken effect to the result.
func (r *rollback) count(op *command.Op) {
	switch {
	case op.Kind == command.Op_DELETE:
		r.result.Deleted++
	case op.GetCas() == 0:
		r.result.Restored++
	default:
		r.result.Reverted++
	}
}

// leave counts a key that differs from the target and stays unchanged. It lists the first ones.
func leave(key []byte, count *uint64, first *[]wire.EncodedKey) {
	*count++
	if *count <= maxLeftKeys {
		*first = append(*first, wire.KeyOf(bytes.Clone(key)))
	}
}
