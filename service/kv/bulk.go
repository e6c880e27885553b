package kv

import (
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

// WriteEach saves log entries by putting independent writes into a shared one. bulksplit.go divides
// the writes of a request into groups, and each group becomes one entry with a part for each write.
// A write whose part the entry has skipped is then proposed alone. A group of one write is proposed
// alone at once.
//
// A retry must apply no write twice, so each of these entries needs its own idempotency key, and
// the same one in every attempt. The keys come from positions in the request. Let K be the hash of
// the request's key, and let the request set a, set b, and set a again. Two writes of one key
// cannot share an entry, so there are two groups:
//
//	K      an empty entry, which reserves K for this request
//	K/0    group 0: the first write of a, and that of b
//	K/0/1  the write of b alone, only if the entry K/0 has skipped it
//	K/1    group 1: the second write of a
//
// Suppose that the rate limit refuses b in the first attempt. Its part of K/0 is then empty, and is
// skipped. A retry gets the stored result of K/0, so it does not set a again, and proposes K/0/1.
//
// If a request has several writes and all are in one group, the group's entry has the key K itself,
// and no empty entry is needed.

// Write is one of the independent writes of a request.
type Write struct {
	// Caller is derived from the caller of the request, and has the write's idempotency key.
	Caller *request.Caller
	// Op is a set, a delete or an add. If it is nil, the write is Txn.
	Op *Op
	// Txn is the command that the write would have as a request of its own. WriteEach sets it for
	// an Op.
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
		// The key is hashed, because one of the maximum length would have no room for a suffix.
		sum := sha256.Sum256([]byte(c.IdempotencyKey))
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

// subkey derives the idempotency key of a group or a write from its position. If the request has no
// key, they have none either.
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

// writeGroups writes the groups concurrently, with idempotency keys that are derived from key.
//
// It first proposes an empty entry with key itself, which fails if a different request has used
// key. Without it, a request with three groups could reuse the key of one with two: K/0 and K/1
// would be refused, but K/2 would be applied.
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

// writeGroup proposes the shared entry of a group, and sets the outcomes of its writes.
//
// In a group of several writes, one is proposed alone only after the shared entry has skipped it.
// All attempts with one key get the result of the same entry, so they agree on which those are.
func (b *bulk) writeGroup(ctx context.Context, writes []*Write, key string) {
	if len(writes) == 1 {
		b.writeAlone(ctx, writes[0], key)
		return
	}
	if !slices.ContainsFunc(writes, (*Write).admitted) {
		return // each write has its error already
	}
	c := request.Fork(b.caller)
	c.IdempotencyKey = key
	res, err := request.ProposeBulk(ctx, b.backend, c, entryOf(writes), b.hash)
	if err != nil && maySucceedAlone(ctx, writes, err) {
		res, err = b.skipAll(ctx, c, len(writes)) // so that the loop below tries each write alone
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

// entryOf returns the shared entry of a group. A refused write gets an empty part, which the entry
// skips, so the others keep their positions. A write whose names are too long for its line in the
// audit log also gets an empty part, because they are logged only if it is proposed alone.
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

// skipAll returns the result of an entry that skips all of its n parts.
//
// With an idempotency key it really proposes that entry, because another attempt may have proposed
// the writes with the same key. If that attempt was applied, skipAll returns its result instead. If
// it is still on its way, it finds the key used, and applies nothing.
func (b *bulk) skipAll(ctx context.Context, c *request.Caller, n int) (*TxnResult, error) {
	if c.IdempotencyKey == "" {
		return &TxnResult{Parts: slices.Repeat([]*TxnResult{{Code: command.Result_SKIPPED}}, n)}, nil
	}
	empty := &command.Bulk{Parts: slices.Repeat([]*Txn{{}}, n)}
	return request.ProposeBulk(ctx, b.backend, c, empty, b.hash)
}

// writeAlone proposes a write in an entry of its own, unless it is refused. The entry has the
// write's own idempotency key if there is one, and key otherwise.
func (b *bulk) writeAlone(ctx context.Context, w *Write, key string) {
	if !w.admitted() {
		return
	}
	if w.Caller.IdempotencyKey == "" {
		w.Caller.IdempotencyKey = key
	}
	res, err := request.Propose(ctx, b.backend, w.Caller, w.Txn)
	w.setOutcome(ctx, res, err)
}

// admitted reports whether this attempt may propose the write.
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
		if w.Err == nil {
			w.Err = err
		}
	}
}

// maySucceedAlone reports whether to try the writes one by one after their shared entry has failed
// with err. The entry must have had no effect, and the cause must be one that may concern only some
// of the writes. For example, one key with too many versions makes the whole entry overloaded.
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
