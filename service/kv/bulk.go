package kv

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"sync"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Reader serves independent gets from one state. It must be closed.
type Reader struct {
	caller *request.Caller
	view   request.View
}

// OpenReader opens the state that o selects; it never blocks. Like a single get, it does not wait
// behind lists.
func (k *KV) OpenReader(ctx context.Context, c *request.Caller, o request.ReadOptions) (*Reader, error) {
	o.Wait = 0
	view, _, err := request.ReadUnfiltered(ctx, k.backend, c, o, nil)
	if err != nil {
		return nil, err
	}
	return &Reader{c, view}, nil
}

// Get reads a key, for which the caller needs read permission. Errors: ErrKeyNotFound, and
// too_large for a value above wire.MaxBulkValue.
func (r *Reader) Get(key []byte) (*record.KV, error) {
	if err := request.Check(r.caller, permission.OnNamed(acl.Keys, acl.Read).For(key)); err != nil {
		return nil, err
	}
	entry, err := r.view.KV(key)
	if len(entry.GetValue()) > wire.MaxBulkValue {
		refusal := apierror.TooLarge("value", wire.MaxBulkValue)
		refusal.Text += ": read it with GET /kv/KEY"
		return nil, refusal
	}
	return entry, err
}

// Close releases the state.
func (r *Reader) Close() { r.view.Close() }

// Write is one of the independent writes of a request.
type Write struct {
	// Caller is derived from the caller of the request, and has the write's idempotency key.
	Caller *request.Caller
	// Op is a set, a delete or an add. If it is nil, the write is Txn.
	Op *Op
	// Txn is the command of the write's own route. WriteEach sets it for an Op.
	Txn *Txn
	// WriteEach sets either Err, or Result for an Op, or TxnResult. If Err is set before, this
	// attempt does not apply the write. It may still get the result of an earlier attempt, if the
	// caller has the permissions for the write.
	Result    *OpResult
	TxnResult *TxnResult
	Err       error
}

// WriteEach applies independent writes in any order. Each has the permission check, the result and
// the errors of Put, Delete, Add or Txn. Writes of different keys share a log entry. The position
// of c becomes that of the last entry.
//
// The idempotency key of c covers each write that has none of its own. A retry must pass the same
// writes in the same order, including those that it has refused. With a key that another request
// has used, all writes fail.
func (k *KV) WriteEach(ctx context.Context, c *request.Caller, writes []*Write) {
	split := newSplitter(len(writes))
	for _, w := range writes {
		if w.Op != nil {
			w.Txn = &Txn{Then: []*Op{w.Op}}
		}
		if w.Err == nil {
			w.Err = k.admit(w)
		}
		split.add(w)
	}
	b := &bulk{backend: k.backend, caller: c}
	key := ""
	if c.IdempotencyKey != "" {
		b.hash = c.Origin().Hash()
		sum := sha256.Sum256([]byte(c.IdempotencyKey)) // the longest key has no room for a suffix
		key = fmt.Sprintf("%x", sum[:16])
	}
	sharesOneEntry := len(split.groups) == 1 && len(writes) > 1
	if sharesOneEntry {
		b.start(writes, func() { b.writeGroup(ctx, writes, key) })
	} else {
		b.writeGroups(ctx, writes, split.groups, key)
	}
	b.running.Wait()
	for _, w := range writes {
		request.AdoptIfLater(c, w.Caller)
	}
}

// admit returns an error if the write must not be proposed.
func (k *KV) admit(w *Write) error {
	if err := checkNotEmpty(w.Txn); err != nil {
		return err
	}
	if request.ReadsValues(w.Txn) { // each would need the memory of the largest possible result
		return apierror.BadRequest("a transaction with a get cannot share a request: send it to POST /txn")
	}
	request.NoteNames(w.Caller, w.Txn)
	return request.Admit(k.backend, w.Caller, w.Txn)
}

// subkey derives the idempotency key of a group or a write from its position. It keeps "".
func subkey(key string, position int) string {
	if key == "" {
		return ""
	}
	return fmt.Sprintf("%s/%d", key, position)
}

// bulk is the state of one WriteEach.
type bulk struct {
	backend *request.Backend
	caller  *request.Caller
	hash    []byte // of the request; nil if it has no idempotency key
	running sync.WaitGroup
}

// start runs propose in a goroutine. A panic becomes the error of the writes, because it would end
// the process otherwise.
func (b *bulk) start(writes []*Write, propose func()) {
	b.running.Go(func() {
		defer func() {
			if p := recover(); p != nil {
				fail(writes, fmt.Errorf("write panicked: %v\n%s", p, debug.Stack()))
			}
		}()
		propose()
	})
}

// writeGroups writes the groups of writes concurrently, with keys that are derived from key. An
// empty entry first binds key to this request. Otherwise a different request with that key could
// have a write at an unused position, and apply it again.
func (b *bulk) writeGroups(ctx context.Context, writes []*Write, groups []group, key string) {
	if key != "" && slices.ContainsFunc(writes, (*Write).admitted) {
		c := request.Fork(b.caller)
		c.IdempotencyKey = key
		_, err := b.skipAll(ctx, c, 1)
		if err != nil {
			fail(writes, err)
			return
		}
	}
	for i, g := range groups {
		b.start(g.writes, func() { b.writeGroup(ctx, g.writes, subkey(key, i)) })
	}
}

// writeGroup sets the outcomes of writes that may share an entry. A write goes alone only if that
// entry has skipped it. All attempts with one key get the result of the same entry, so they agree.
func (b *bulk) writeGroup(ctx context.Context, writes []*Write, key string) {
	if len(writes) == 1 {
		b.writeAlone(ctx, writes[0], key)
		return
	}
	if !slices.ContainsFunc(writes, (*Write).admitted) {
		return
	}
	c := request.Fork(b.caller)
	c.IdempotencyKey = key
	res, err := request.ProposeBulk(ctx, b.backend, c, entryOf(writes), b.hash)
	if err != nil && maySucceedAlone(ctx, writes, err) {
		res, err = b.skipAll(ctx, c, len(writes))
	}
	if err != nil {
		fail(writes, err)
		return
	}
	for i, w := range writes {
		part := res.Parts[i]
		if part.Code == command.Result_SKIPPED {
			b.start(writes[i:i+1], func() { b.writeAlone(ctx, w, subkey(key, i)) })
			continue
		}
		// The result may be that of an earlier attempt, whose token had more permissions. Unlike
		// w.Caller, c has the permissions that the log has just confirmed.
		if err := request.AuthorizeCommand(c, w.Txn); err != nil {
			fail(writes[i:i+1], err)
			continue
		}
		part.Index = res.Index
		request.AdoptIfLater(w.Caller, c)
		_, refusal := request.Conclude(b.backend, w.Caller, w.Txn, part)
		w.setOutcome(ctx, part, refusal)
	}
}

// entryOf returns the shared entry of a group. It leaves out the writes that are refused, and those
// whose names the audit log gets only from their own proposal.
func entryOf(writes []*Write) *command.Bulk {
	parts := make([]*Txn, len(writes))
	for i, w := range writes {
		parts[i] = w.Txn
		if !w.admitted() || request.OmitsNames(w.Caller) {
			parts[i] = new(Txn)
		}
	}
	return &command.Bulk{Parts: parts}
}

// skipAll returns the result of an entry that skips all of its n parts. With an idempotency key it
// must go to the log: it finds the result of an earlier attempt, or prevents that of a delayed one.
func (b *bulk) skipAll(ctx context.Context, c *request.Caller, n int) (*TxnResult, error) {
	if c.IdempotencyKey == "" {
		return &TxnResult{Parts: slices.Repeat([]*TxnResult{{Code: command.Result_SKIPPED}}, n)}, nil
	}
	empty := &command.Bulk{Parts: slices.Repeat([]*Txn{{}}, n)}
	return request.ProposeBulk(ctx, b.backend, c, empty, b.hash)
}

// writeAlone proposes the command of the write's own route, unless the write is refused.
func (b *bulk) writeAlone(ctx context.Context, w *Write, key string) {
	if !w.admitted() {
		return
	}
	w.Caller.IdempotencyKey = cmp.Or(w.Caller.IdempotencyKey, key)
	res, err := request.Propose(ctx, b.backend, w.Caller, w.Txn)
	w.setOutcome(ctx, res, err)
}

func (w *Write) admitted() bool { return w.Err == nil }

func (w *Write) setOutcome(ctx context.Context, res *TxnResult, err error) {
	w.Err = err
	switch {
	case w.Op == nil:
		w.TxnResult = res
		w.Err = withFailedOp(ctx, res, err)
	case err == nil:
		w.Result = res.Results[0]
	}
}

// fail gives err to the writes that have no error yet.
func fail(writes []*Write, err error) {
	for _, w := range writes {
		w.Err = cmp.Or(w.Err, err)
	}
}

// maySucceedAlone reports whether a shared entry was refused without effect, and only some of its
// writes may be the reason. For example, a key with too many versions is overloaded.
func maySucceedAlone(ctx context.Context, writes []*Write, err error) bool {
	if errors.Is(err, raftstore.ErrOutcomeUnknown) {
		return false
	}
	// A second wait in the queue would outlast the client's timeout, and make the outcome unknown.
	if errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil {
		return false
	}
	switch apierror.Of(ctx, err).Code {
	case "unauthenticated", "forbidden", "overloaded":
		return true
	case "disk_full": // the space that is left is for deletions
		return slices.ContainsFunc(writes, func(w *Write) bool { return w.admitted() && !w.Txn.Grows() })
	}
	return false
}
