package mvcc

import (
	"bytes"
	"cmp"
	"sort"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/store"
)

// prefixes are the prefixes that an entry has deleted, so that an entry of many such operations
// reads each key of the state before it once. Otherwise the cost of an entry would be the number of
// its operations times the number of keys.
type prefixes struct {
	// gone are the stored prefixes that were deleted.
	gone keys.Prefixes
	// budget is what the entry may still read to delete keys one by one; nil before the first time.
	budget *store.Budget
	// set are the cells that the entry has written a value to.
	set []*cell
	// before are the cells that earlier entries of the Update wrote, in byte order.
	before []*cell
	listed bool // before is complete
}

func (p *prefixes) reset() {
	clear(p.set)
	*p = prefixes{set: p.set[:0]}
}

// earlier lists the cells under a stored prefix that earlier entries of the Update wrote, in order.
func (t *Tx) earlier(prefix []byte) []*cell {
	p := &t.prefixes
	if !p.listed {
		p.listed = true
		for _, c := range t.u.cells {
			if c.written {
				p.before = append(p.before, c)
			}
		}
		sortCells(p.before)
	}
	from := sort.Search(len(p.before), func(i int) bool { return bytes.Compare(p.before[i].key, prefix) >= 0 })
	to := from
	for to < len(p.before) && bytes.HasPrefix(p.before[to].key, prefix) {
		to++
	}
	return p.before[from:to]
}

// An entry deletes the keys of its prefixes one by one until it has read Options.RangeAfter keys
// or rangeAfterBytes in all. For the other prefixes it leaves range tombstones. The state is the
// same either way, so replicas may differ in this, and so may a replay.
const (
	defaultRangeAfter = 256
	rangeAfterBytes   = 1 << 20
)

func (t *Tx) rangeAfter() int { return cmp.Or(t.u.db.opts.RangeAfter, defaultRangeAfter) }

// DeleteRange removes every user's key with prefix, however many there are, and with them their
// entries in the index of deadlines and the holds of sessions. Its time and memory are bounded.
// The entry may have to be the last of its Update: see Update.Full.
func (t *Tx) DeleteRange(prefix []byte) error {
	if t.u.err != nil {
		return t.u.err
	}
	stored := keys.KVKey(prefix)
	own, err := t.writtenUnder(stored)
	if err != nil {
		return err
	}
	t.remove(own)
	p := &t.prefixes
	if p.gone.Covers(stored) {
		return nil // only the entry's own writes can be left there
	}
	if p.budget == nil {
		p.budget = &store.Budget{Keys: t.rangeAfter(), Bytes: rangeAfterBytes}
	}
	few, all, err := t.listIfFew(stored, p.budget)
	switch {
	case err != nil:
		return err
	case all:
		t.remove(few)
	default:
		t.ranges.Add(prefix)
	}
	p.gone.Add(stored)
	return nil
}

func (t *Tx) remove(list []keys.Refs) {
	for _, refs := range list {
		t.Delete(refs.Stored)
		for _, stored := range refs.Others() {
			t.Delete(stored)
		}
	}
}

// writtenUnder lists the entry's own writes under a stored prefix.
func (t *Tx) writtenUnder(prefix []byte) (own []keys.Refs, err error) {
	for _, c := range t.prefixes.set {
		if c.tx != t.number || !c.exists || !bytes.HasPrefix(c.key, prefix) {
			continue
		}
		refs, err := keys.RefsOf(c.key, c.next.value)
		if err != nil {
			t.u.Fail(err)
			return nil, err
		}
		own = append(own, refs)
	}
	return own, nil
}

// listIfFew lists the keys under a stored prefix that existed before the entry and still exist, if
// the budget allows it; all reports whether the list is complete.
func (t *Tx) listIfFew(prefix []byte, budget *store.Budget) (few []keys.Refs, all bool, err error) {
	defer func() {
		if err != nil {
			t.u.Fail(err)
		}
	}()
	all, err = t.u.disk.WalkFew(prefix, budget, func(item store.Item) error {
		if t.changedInUpdate(t.u.cell(item.Key())) || t.hides(item.Key()) {
			return nil
		}
		return item.Head(func(value []byte) error {
			refs, err := keys.RefsOf(bytes.Clone(item.Key()), value)
			few = append(few, refs)
			return err
		})
	})
	if err != nil || !all {
		return nil, false, err
	}
	for _, c := range t.earlier(prefix) {
		if !c.found || c.tx == t.number || t.hides(c.key) {
			continue
		}
		refs, err := keys.RefsOf(c.key, c.value)
		if err != nil {
			return nil, false, err
		}
		few = append(few, refs)
	}
	return few, true, nil
}

// hides reports whether a range tombstone of this entry deletes the earlier record of a stored key.
func (t *Tx) hides(stored []byte) bool { return t.ranges.Owns(stored) }

// applyRanges makes the entry's writes count as if no key had existed under its range tombstones:
// the sweeper counts and deletes the keys that did.
func (t *Tx) applyRanges() {
	if len(t.ranges) == 0 {
		return
	}
	for _, c := range t.touched {
		if t.hides(c.key) {
			c.setState(content{}, false)
		}
	}
	t.u.ranges, t.u.rangeAt = t.ranges, t.index
	t.ranges = nil
}
