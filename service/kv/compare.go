package kv

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

// keySet is one side of a comparison: a state of the history, or the items of an apply.
type keySet interface {
	// batchAfter returns some of the next keys in byte order; none at the end.
	batchAfter(key []byte) ([]keyVersion, error)
	// get returns nil if the set does not have the key.
	get(key []byte) (*record.KV, error)
}

// keyVersion is a key and the index of its last write; 0 if it is not stored.
type keyVersion struct {
	key   []byte
	index uint64
}

// storedKeys is the keySet of the keys with a prefix in a view.
type storedKeys struct {
	view   request.View
	prefix []byte
}

func (s storedKeys) batchAfter(key []byte) (batch []keyVersion, err error) {
	size := 0
	from := append(keys.KVKey(key), 0)
	err = s.view.ScanVersions(keys.KVKey(s.prefix), from, func(stored []byte, index uint64) error {
		name, _ := keys.UserKey(stored)
		batch = append(batch, keyVersion{bytes.Clone(name), index})
		size += entrySize + len(name)
		if size >= batchSize {
			return ErrStop
		}
		return nil
	})
	return batch, err
}

func (s storedKeys) get(key []byte) (*record.KV, error) { return request.OptionalKV(s.view, key) }

// keyCursor reads a keySet in batches, so that no scan is open while a visitor waits.
type keyCursor struct {
	set   keySet
	last  []byte
	batch []keyVersion
	ended bool
}

// peek returns the next key, which is nil at the end.
func (c *keyCursor) peek() (next keyVersion, err error) {
	if len(c.batch) == 0 && !c.ended {
		c.batch, err = c.set.batchAfter(c.last)
		c.ended = len(c.batch) == 0
	}
	if err != nil || c.ended {
		return keyVersion{}, err
	}
	return c.batch[0], nil
}

// skip moves past key if it is the next one.
func (c *keyCursor) skip(key []byte) {
	if !c.ended && bytes.Equal(c.batch[0].key, key) {
		c.last = key
		c.batch = c.batch[1:]
	}
}

// comparison is the common part of a diff, a rollback and an apply.
type comparison struct{ before, after keySet }

// each visits the keys of both sets that follow start, in byte order, until visit returns an error.
// It reads no values: untouched means that both sets have the same write of the key. visit may keep
// the key.
func (c comparison) each(ctx context.Context, start []byte, visit func(key []byte, untouched bool) error) error {
	before := keyCursor{set: c.before, last: start}
	after := keyCursor{set: c.after, last: start}
	for {
		a, errA := before.peek()
		b, errB := after.peek()
		key := a.key
		if key == nil || (b.key != nil && bytes.Compare(b.key, key) < 0) {
			key = b.key
		}
		if err := cmp.Or(ctx.Err(), errA, errB); err != nil || key == nil {
			return err
		}
		if err := visit(key, a.index == b.index && bytes.Equal(a.key, b.key)); err != nil {
			return err
		}
		before.skip(key)
		after.skip(key)
	}
}

// read returns the records of a key in both sets.
func (c comparison) read(key []byte) (Difference, error) {
	before, errBefore := c.before.get(key)
	after, errAfter := c.after.get(key)
	return Difference{Key: key, Before: before, After: after}, cmp.Or(errBefore, errAfter)
}

// span has the keys with a prefix in two states of the history.
type span struct {
	earlier, later request.View
	prefix         []byte
}

// isOneEntry reports whether only one entry lies between the states.
func (s span) isOneEntry() bool { return s.later.Index() == s.earlier.Index()+1 }

// each visits the keys after start that have changed between the states, in byte order. It may also
// visit other keys, without their records. expected is as in history.EntryOptions.
//
// The history has the changes with their records, so the cost does not depend on the number of keys
// with the prefix. If it lacks some, the engine may still have both states.
func (s span) each(ctx context.Context, start []byte, expected int, visit func(Difference) error) error {
	if s.later.Index() == s.earlier.Index() {
		return s.compareStates(ctx, start, visit)
	}
	o := history.EntryOptions{Prefix: s.prefix, After: start, Expected: expected}
	o.Earlier = s.later.Index() - s.earlier.Index() - 1
	var visitErr error
	visited := false
	track := func(d Difference) error {
		start, visited = d.Key, true
		visitErr = visit(d)
		return visitErr
	}
	lost := s.later.Changed(ctx, o, func(c history.KeyChange) error { return track(differenceOf(c)) })
	lacks := errors.Is(lost, ErrCompacted) || errors.Is(lost, history.ErrBehind)
	if visitErr != nil || !lacks || (visited && s.isOneEntry()) {
		return lost
	}
	err := s.compareStates(ctx, start, track)
	if visitErr == nil && errors.Is(err, ErrCompacted) && s.isOneEntry() {
		return lost // it says whether a part of the entry remains
	}
	return err
}

// compareStates is each without the changes. It visits all keys of both states.
func (s span) compareStates(ctx context.Context, start []byte, visit func(Difference) error) error {
	states := comparison{storedKeys{s.earlier, s.prefix}, storedKeys{s.later, s.prefix}}
	return states.each(ctx, start, func(key []byte, untouched bool) error {
		if untouched {
			return visit(Difference{Key: key})
		}
		d, err := states.read(key)
		if err != nil {
			return err
		}
		return visit(d)
	})
}

// countUntouched returns the number of keys that have the same write in both states. The thinned
// history cannot list a prefix with a busy key. For one entry that is no error, because its changes
// are enough for each.
func (s span) countUntouched(ctx context.Context) (count uint64, err error) {
	err = s.later.ScanVersions(keys.KVKey(s.prefix), nil, func(_ []byte, index uint64) error {
		if index <= s.earlier.Index() {
			count++
		}
		return ctx.Err()
	})
	if errors.Is(err, ErrCompacted) && s.isOneEntry() {
		return count, nil
	}
	return count, err
}

// Difference is a key in two states.
type Difference struct {
	Key []byte
	// Before and After are nil if the key does not exist in that state.
	Before, After *record.KV
	// Last is the key's last change between the states. Only Diff always sets it.
	Last Version

	// readAhead is as in history.KeyChange.
	readAhead int
}

// differenceOf converts a change. It sets Last for a deletion.
func differenceOf(c history.KeyChange) Difference {
	d := Difference{Key: c.Key, Before: c.Before, After: c.After, readAhead: c.ReadAhead}
	if c.DeletedAt > 0 {
		d.Last = deletionAt(c.DeletedAt, c.Annotation)
	}
	return d
}

// reversed returns the difference that undoes d. It keeps Last, the change that it replaces.
func (d Difference) reversed() Difference {
	d.Before, d.After = d.After, d.Before
	return d
}

// Kind returns wire.KeyCreated, wire.KeyUpdated or wire.KeyDeleted.
func (d Difference) Kind() string {
	switch {
	case d.Before == nil:
		return wire.KeyCreated
	case d.After == nil:
		return wire.KeyDeleted
	}
	return wire.KeyUpdated
}

func (d Difference) size() int {
	return len(d.Key) + len(d.Before.GetValue()) + len(d.After.GetValue())
}

// deadlineTolerance allows for a write that keeps or restores a deadline. It states a TTL, which a
// node has computed from its estimate of cluster time.
const deadlineTolerance = int64(3 * time.Second)

// Satisfies reports whether stored has the value and the flags of wanted, and either neither
// expires, or stored does not expire earlier. Both may be nil. It ignores locks.
//
// A record has only a deadline, so a longer TTL looks like a renewal. Renewals must be no
// difference, or a rollback would give the key of a running program its old deadline.
func Satisfies(stored, wanted *record.KV) bool {
	if stored == nil || wanted == nil {
		return stored == wanted
	}
	return bytes.Equal(stored.Value, wanted.Value) && stored.Flags == wanted.Flags &&
		(stored.Deadline == 0) == (wanted.Deadline == 0) && stored.Deadline >= wanted.Deadline-deadlineTolerance
}

// openPair opens two unfiltered states, of which the caller must check the order. The earlier one
// is opened first, so that two points that both select the newest state are in order. The error
// is compacted if a restore lies between them.
func (k *KV) openPair(
	ctx context.Context, c *request.Caller, o request.ReadOptions, earlier, later wire.Point,
) (a, b request.View, err error) {
	o.At = earlier
	a, _, err = request.ReadUnfiltered(ctx, k.backend, c, o, nil)
	if err != nil {
		return nil, nil, err
	}
	o.At = later
	b, _, err = request.ReadUnfiltered(ctx, k.backend, c, o, nil)
	if err != nil {
		a.Close()
		return nil, nil, err
	}
	if err := checkNotReplaced(k.node, a); err != nil {
		a.Close()
		b.Close()
		return nil, nil, err
	}
	return a, b, nil
}

// checkNotReplaced returns compacted if the history no longer has the state of an open view, above
// all because a restore has replaced the data.
func checkNotReplaced(node Node, v request.View) error {
	again, err := node.ViewAt(v.Index())
	if err == nil {
		again.Close()
	}
	return err
}
