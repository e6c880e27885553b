package history

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// ErrBehind means that the recorder is busy with earlier changes, such as a huge deletion.
var ErrBehind = errors.New("the history does not have these changes yet")

// behindAfter is how long Changed waits for the changes of several entries.
const behindAfter = time.Second

// EntryOptions selects changes of the entry at a state's index.
type EntryOptions struct {
	// Prefix and Allowed are as in LogOptions.
	Prefix  []byte
	Allowed func(key []byte) (ok bool, next []byte)
	// After omits the keys up to this one.
	After []byte
	// Partial accepts an entry that has lost changes, if a selected one remains.
	Partial bool
	// Earlier adds the changes of this many entries before it. Partial then has no effect.
	Earlier uint64
	// Expected is how many keys the caller expects to take; 0 = all.
	Expected int
}

// KeyChange is the combined effect of some entries on a user's key. The receiver may keep it, but
// must not change the bytes of a value.
type KeyChange struct {
	Key []byte
	// Before and After are nil if the key is absent. Both may be nil.
	Before, After *record.KV
	// DeletedAt is the index of the last change if only After is nil; otherwise 0. Annotation is
	// that of this index, and is shared; nil if it is unknown.
	DeletedAt  uint64
	Annotation *record.Annotation
	// ReadAhead is how many bytes the reader holds for further keys.
	ReadAhead int
}

// Changed calls fn, in order, for the users' keys with a prefix that the entry at the state's index
// has changed. It takes their records from the changes, so its cost does not depend on the other
// keys. One entry needs no other changes, so it also works beside busy keys in the thinned history.
// But noise whose omitted value is lost counts as a missing change.
//
// The error is a CompactedError if changes are missing. With Earlier, fn has then got all keys up
// to its last one, and the error is ErrBehind if the recorder takes long to reach the index.
func (r Reader) Changed(ctx context.Context, o EntryOptions, fn func(KeyChange) error) error {
	recorded := ctx
	if o.Earlier > 0 {
		var cancel context.CancelFunc
		recorded, cancel = context.WithTimeoutCause(ctx, behindAfter, ErrBehind)
		defer cancel()
	}
	if err := r.h.Wait(recorded, r.index); err != nil {
		return cmp.Or(ctx.Err(), context.Cause(recorded), err)
	}
	f := prefixFilter(keys.KVKey(o.Prefix), nil)
	f.Allowed = (&LogOptions{Allowed: o.Allowed}).allowed
	rest := prefixFilter(f.From, append(keys.KVKey(o.After), 0))
	rest.Allowed = f.Allowed
	s := changedScan{Reader: r, fn: fn, annotations: map[uint64]*record.Annotation{}}
	if o.Earlier > 0 {
		return s.visitEntries(ctx, o, rest)
	}
	if err := r.checkEntry(ctx, f, o.Partial); err != nil {
		return err
	}
	if err := s.visitEntry(ctx, o, rest); err != nil {
		return err
	}
	return r.checkEntry(ctx, f, o.Partial) // the entry may have been thinned meanwhile
}

// checkEntry returns the error of Changed.
func (r Reader) checkEntry(ctx context.Context, f changelog.Filter, partial bool) error {
	whole, err := r.isWhole(ctx, f)
	if err != nil || whole {
		return err
	}
	refusal := &CompactedError{Oldest: r.h.oldest(&r.h.keys, f)}
	for c, err := range r.h.keys.between(r.index-1, r.index).Remaining().Forward(ctx, f) {
		if err != nil {
			return err
		}
		lacks, err := r.lacksValue(&c)
		if lacks {
			continue
		}
		if err != nil || partial {
			return err
		}
		refusal.Partial = true
		break
	}
	return refusal
}

// isWhole reports whether the history has all that an undo of the state's entry needs for the keys
// of a filter.
func (r Reader) isWhole(ctx context.Context, f changelog.Filter) (bool, error) {
	if r.h.keys.between(r.index-1, r.index).LastMissing(f) > 0 {
		if whole, err := r.h.keys.IsWhole(ctx, r.index); err != nil || !whole {
			return false, err
		}
	}
	return r.hasValues(ctx, f)
}

// changedScan is the state of one Reader.Changed.
type changedScan struct {
	Reader
	fn func(KeyChange) error
	// batch has the current key, unless there is only one entry.
	batch changelog.NetBatch
	// annotations has those of the deletions in the batch so far, by their index.
	annotations map[uint64]*record.Annotation
}

func (s *changedScan) visitEntry(ctx context.Context, o EntryOptions, f changelog.Filter) error {
	entry, err := s.h.keys.entryFrom(s.index, o.After)
	if err != nil {
		return err
	}
	for c, err := range entry.Forward(ctx, f) {
		if err != nil {
			return err
		}
		// A slice of the block would keep all of it in memory.
		key, before, after := bytes.Clone(c.Key), bytes.Clone(c.Before), bytes.Clone(c.After)
		if c.Omitted > 0 {
			after, err = s.readOmitted(key, after)
		}
		if o.Partial && errors.Is(err, ErrCompacted) {
			continue
		}
		if err == nil {
			err = s.visit(changelog.Net{Key: key, Before: before, After: after, Index: c.Index})
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// entryFrom returns the remaining changes of an index. If one is that of the user's key, they begin
// there, so that a page of a large entry does not read the blocks of the previous pages.
func (l *namedLog) entryFrom(index uint64, key []byte) (changelog.Range, error) {
	entry := l.between(index-1, index).Remaining()
	if len(key) == 0 {
		return entry, nil
	}
	c, err := entry.First(keys.KVKey(key))
	if c.Index == 0 {
		return entry, err
	}
	return l.Range(c.Position, changelog.After(index)).Remaining(), err
}

func (s *changedScan) visitEntries(ctx context.Context, o EntryOptions, f changelog.Filter) error {
	// A time may have selected too low an index, which only the losses after that index reveal.
	if s.h.keys.between(s.index, s.base).LastMissing(f) > 0 {
		return s.h.asCompacted(&s.h.keys, f, changelog.ErrMissing)
	}
	remaining := remainingKeys{Reader: s.Reader, prefix: keys.KVKey(o.Prefix)}
	options := changelog.NetOptions{Filter: f, BatchKeys: o.Expected, MayRemain: remaining.mayHave}
	for batch, err := range s.h.keys.between(s.index-o.Earlier-1, s.index).Net(ctx, options) {
		if err != nil {
			return s.h.asCompacted(&s.h.keys, f, err)
		}
		s.batch = batch
		clear(s.annotations)
		for _, net := range batch.Keys {
			if err := ctx.Err(); err != nil {
				return err
			}
			if net.Omitted > 0 {
				net.After, err = s.readOmitted(net.Key, net.After)
			}
			if err == nil {
				err = s.visit(net)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func (s *changedScan) visit(net changelog.Net) (err error) {
	before, errBefore := decodeOptionalKV(net.Before)
	after, errAfter := decodeOptionalKV(net.After)
	if err := cmp.Or(errBefore, errAfter); err != nil {
		return fmt.Errorf("record %q: %w", net.Key, err)
	}
	c := KeyChange{Key: userKey(net.Key), Before: before, After: after, ReadAhead: s.batch.Bytes}
	if before != nil && after == nil {
		c.DeletedAt = net.Index
		c.Annotation, err = s.annotationOf(net.Index)
		if err != nil {
			return err
		}
	}
	return s.fn(c)
}

func decodeOptionalKV(stored []byte) (*record.KV, error) {
	if stored == nil {
		return nil, nil
	}
	return keys.DecodeKV(stored)
}

// annotationOf is Reader.Annotation, but reads each index once.
func (s *changedScan) annotationOf(index uint64) (annotation *record.Annotation, err error) {
	annotation, known := s.annotations[index]
	switch stored := s.batch.Annotations[index]; {
	case known:
		return annotation, nil
	case stored != nil:
		annotation = new(record.Annotation)
		err = keys.DecodeRecord(stored, annotation)
	default:
		annotation, err = s.Annotation(index)
	}
	s.annotations[index] = annotation
	return annotation, err
}

// remainingKeys says which stored keys with a prefix a state may have, and reads no changes to do
// so. They are those of its base, and those that have changed in between.
type remainingKeys struct {
	Reader
	prefix []byte
	// asked is the previous key; nil at first.
	asked []byte
	// ahead has the next keys of the base. ended is set if no others follow them.
	ahead   [][]byte
	ended   bool
	changed *changelog.Keys
}

// keysAhead is how many keys of the base one scan reads.
const keysAhead = 64

// mayHave is changelog.NetOptions.MayRemain. It is fast for rising keys.
func (k *remainingKeys) mayHave(key []byte) (may bool, err error) {
	if k.asked == nil || bytes.Compare(key, k.asked) < 0 {
		k.ahead, k.ended = nil, false
		k.changed, err = k.h.keys.between(k.index, k.base).Keys(prefixFilter(k.prefix, key))
	}
	k.asked = key
	for err == nil && k.changed.Key() != nil && bytes.Compare(k.changed.Key(), key) < 0 {
		err = k.changed.Next()
	}
	if err != nil || bytes.Equal(k.changed.Key(), key) {
		return true, err
	}
	for len(k.ahead) > 0 && bytes.Compare(k.ahead[0], key) < 0 {
		k.ahead = k.ahead[1:]
	}
	if len(k.ahead) == 0 && !k.ended {
		err = k.readAhead(key)
	}
	return len(k.ahead) > 0 && bytes.Equal(k.ahead[0], key), err
}

func (k *remainingKeys) readAhead(from []byte) error {
	base, err := k.state.At(k.base)
	if err != nil {
		return err
	}
	defer base.Close()
	err = base.Each(k.prefix, from, false, func(key, _ []byte, _ uint64) bool {
		k.ahead = append(k.ahead, bytes.Clone(key))
		return len(k.ahead) < keysAhead
	})
	k.ended = len(k.ahead) < keysAhead
	return err
}
