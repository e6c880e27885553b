package history

import (
	"bytes"
	"context"
	"time"

	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

const (
	// A page of a Backlog ends with the index that reaches pageBytes. An index comes in pieces if
	// it has more than pieceChanges or pieceBytes.
	pageBytes    = 1 << 20
	pieceChanges = 8192
	pieceBytes   = 4 << 20

	// PageMemory is reserved for a page until its size is known, in bytes.
	PageMemory = 12 << 20
	// EventOverhead is the memory of a change in a watch besides its key and value, in bytes.
	EventOverhead = 256
)

// Change is one key's change at one index: the stored key, and the stored value
// unless it was deleted.
type Change struct {
	Index      uint64
	Key, Value []byte
	Deleted    bool
	// Large is set if Value is missing, because the entries of one commit wrote more than is kept
	// in memory. A Backlog returns the value.
	Large bool
	// Prefix is set if every key with the prefix Key was deleted, except those that another change
	// of the same index writes. Such a change comes first in its index. A Backlog lists the deleted
	// keys one by one instead.
	Prefix bool
	// Annotation has the time and the author of a deletion, which has no record for them. It is
	// shared between changes, and may be nil.
	Annotation *record.Annotation
}

// Backlog reads the history for a watch, a page at a time. One goroutine at a time may use it. It
// keeps no changes between calls.
type Backlog struct {
	// Memory, if not nil, gets the memory of each page, for the tenant of the context. Next may
	// wait for it. The caller releases it before the next call.
	Memory *fair.Claim

	h      *History
	log    *namedLog
	filter changelog.Filter
	// rest is where the next piece of an index begins.
	rest changelog.Position
}

// BacklogOfAny returns a Backlog of the stored keys with one of the prefixes, which must be in
// order, and of kinds that share a log.
func (h *History) BacklogOfAny(prefixes ...[]byte) *Backlog {
	b := h.Backlog(prefixes[0], false)
	b.filter.To = keys.PrefixEnd(prefixes[len(prefixes)-1])
	b.filter.Allowed = func(key []byte) (ok bool, next []byte) {
		for _, prefix := range prefixes {
			if ok := bytes.HasPrefix(key, prefix); ok || bytes.Compare(key, prefix) < 0 {
				return ok, prefix
			}
		}
		return false, nil
	}
	return b
}

// Backlog returns a Backlog of the stored keys with prefix or, if exact, of that one key. They must
// be of one kind that has a history. It reads nothing yet.
func (h *History) Backlog(prefix []byte, exact bool) *Backlog {
	prefix = bytes.Clone(prefix)
	b := &Backlog{h: h, log: h.logOf(prefix), filter: prefixFilter(prefix, nil)}
	if exact {
		b.filter = changelog.Key(prefix)
	}
	b.filter.Plan = new(changelog.Plan)
	return b
}

// Oldest returns the index after which the history has every change of the backlog's keys.
func (b *Backlog) Oldest() uint64 { return b.h.oldest(b.log, b.filter) }

// Next returns the changes after index after and up to upTo (or the published index, if that is
// lower), in order of index, then key. The page ends with the index that reaches limit changes, or
// with its [changelog.Range.Stride]. complete is the index up to which no change is missing;
// continue after it. It may grow without a change. An index with very many changes comes in pieces:
// they begin when after is the index before it, and until the last one, complete stays there.
//
// The error is a CompactedError if the history does not reach back to after.
func (b *Backlog) Next(ctx context.Context, after, upTo uint64, limit int) (page []Change, complete uint64, err error) {
	defer b.h.observe(time.Now(), &err)
	upTo = max(after, min(upTo, b.h.engine.Published()))
	changes, err := b.changes(ctx, after, upTo)
	if err == nil {
		page, complete, err = b.readStride(ctx, changes, after, upTo, limit)
	}
	if err == nil {
		err = b.h.annotateDeletions(page)
	}
	if err != nil {
		return nil, after, b.h.asCompacted(b.log, b.filter, err)
	}
	return page, complete, nil
}

// changes waits for the recorder, and returns the unread changes between two indexes.
func (b *Backlog) changes(ctx context.Context, after, upTo uint64) (changelog.Range, error) {
	if upTo <= after {
		return changelog.Range{}, nil
	}
	if err := b.h.Wait(ctx, upTo); err != nil {
		return changelog.Range{}, err
	}
	if after < b.h.start.Load() { // the recorder may not have removed the files yet
		return changelog.Range{}, changelog.ErrMissing
	}
	from := changelog.After(after)
	if from.Index == b.rest.Index {
		from = b.rest
	}
	return b.log.Range(from, changelog.After(upTo)), nil
}

// readStride returns a page from the first stride of changes, when it is the backlog's turn.
func (b *Backlog) readStride(
	ctx context.Context, changes changelog.Range, after, upTo uint64, limit int,
) (page []Change, complete uint64, err error) {
	stride, first, last, err := changes.Stride(ctx, b.filter)
	if err != nil || first == 0 {
		return nil, upTo, err
	}
	release, err := b.log.turns.take(ctx, first)
	if err != nil {
		return nil, 0, err
	}
	b.filter.Plan.Decoded = 0
	if tenant := fair.FromContext(ctx); b.Memory == nil || b.Memory.TryAdd(tenant, PageMemory) {
		defer func() { release(b.filter.Plan.Decoded) }()
	} else {
		// This read gives up its turn, so that a tenant's slow consumers cannot stop the others.
		release(0)
		if err := b.Memory.Add(ctx, tenant, PageMemory); err != nil {
			return nil, 0, err
		}
	}
	page, complete, err = b.readPage(ctx, stride, after, last, limit)
	if err == nil {
		var lookups int
		lookups, err = b.h.completeValues(ctx, page)
		b.filter.Plan.Decoded += lookups // each may have decoded a block
	}
	if b.Memory != nil {
		size := 0
		for _, c := range page {
			size += len(c.Key) + len(c.Value) + EventOverhead
		}
		b.Memory.Shrink(int64(size))
	}
	return page, complete, err
}

// readPage returns a page whose omitted values may still be missing; see openValues.
func (b *Backlog) readPage(
	ctx context.Context, changes changelog.Range, after, upTo uint64, limit int,
) (page []Change, complete uint64, err error) {
	failpoint.Hit("backlog.before-stride")
	b.rest = changelog.Position{}
	size := 0
	whole := 0 // this many changes of the page belong to complete indexes
	open := openValues{}
	for c, err := range changes.Forward(ctx, b.filter) {
		if err != nil {
			return nil, 0, err
		}
		if len(page) > 0 && page[len(page)-1].Index != c.Index {
			whole = len(page)
			if whole >= limit || size >= pageBytes {
				return page, c.Index - 1, nil
			}
		}
		if len(page) >= pieceChanges || size >= pieceBytes {
			// A piece must not move the reader's position, or a watch could continue from its
			// memory there, and get the piece again.
			if after < c.Index-1 {
				return page[:whole], c.Index - 1, nil
			}
			b.rest = c.Position
			return page, c.Index - 1, nil
		}
		page = open.add(page, &c)
		// It reads both records while others wait for their turn.
		size += len(c.Key) + len(c.Before) + len(c.After) + c.Omitted
	}
	return page, upTo, nil
}

// annotateDeletions sets the annotations of the deleted users' keys among changes.
func (h *History) annotateDeletions(changes []Change) error {
	newest, err := h.engine.Newest()
	if err != nil {
		return err
	}
	defer newest.Close()
	last := new(Change)
	for i := range changes {
		c := &changes[i]
		if _, isKey := keys.UserKey(c.Key); !isKey || !c.Deleted {
			continue
		}
		c.Annotation = last.Annotation
		if c.Index != last.Index {
			c.Annotation, err = h.Reader(newest).annotationAt(c.Index)
		}
		if err != nil {
			return err
		}
		last = c
	}
	return nil
}

// Any reports whether there is a change after index after and up to upTo, which is published. The
// error is a CompactedError if the history does not reach back to after.
func (b *Backlog) Any(ctx context.Context, after, upTo uint64) (bool, error) {
	changes, err := b.changes(ctx, after, upTo)
	if err != nil {
		return false, b.h.asCompacted(b.log, b.filter, err)
	}
	for _, err := range changes.Forward(ctx, b.filter) {
		return err == nil, b.h.asCompacted(b.log, b.filter, err)
	}
	return false, nil
}
