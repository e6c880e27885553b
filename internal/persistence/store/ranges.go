package store

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"sort"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// rangeTombstone is the deletion of all users' keys with a prefix by one entry. The tombstones of
// the single keys follow in small steps (sweep.go). Until they are written, a reader at Index or
// later ignores the records of such keys that have a lower version. So every index shows the state
// that it would have if the entry had deleted each key.
//
// Range tombstones are local to the node and not in the key space. One is in memory before its
// index is published, and in state.json once its index is durable there; until then a restart
// applies the entry again. It holds the GC watermark at the index before it, which has the keys.
type rangeTombstone struct {
	Index uint64 `json:"index"`
	// Prefix is a prefix of users' keys, without KVPrefix.
	Prefix []byte `json:"prefix"`

	// id changes when a replay adds the same range tombstone again.
	id uint64
	// shorter is the position in the list of the longest other prefix that Prefix begins with; -1 =
	// none.
	shorter int
	// swept is set when the tombstones are on disk. uncounted is set while Counts still includes
	// the keys.
	swept, uncounted bool
}

// ranges is an immutable list of range tombstones, ordered by prefix, then index. nil is an empty
// one.
type ranges struct {
	list []rangeTombstone
	// replaced is closed when this list is not the newest any more.
	replaced chan struct{}
}

func newRanges(list []rangeTombstone) *ranges {
	slices.SortFunc(list, func(a, b rangeTombstone) int {
		return cmp.Or(bytes.Compare(a.Prefix, b.Prefix), cmp.Compare(a.Index, b.Index))
	})
	for i := range list {
		at := i - 1
		for at >= 0 && !bytes.HasPrefix(list[i].Prefix, list[at].Prefix) {
			at = list[at].shorter
		}
		list[i].shorter = at
	}
	return &ranges{list: list, replaced: make(chan struct{})}
}

// hides reports whether a range tombstone deletes a version of a stored key for a reader at an
// index.
func (r *ranges) hides(stored []byte, version, at uint64) bool {
	if r == nil {
		return false
	}
	key, ok := keys.Owner(stored)
	if !ok {
		return false
	}
	// Each prefix of key in the list is also a prefix of the last one that is not after key.
	i := sort.Search(len(r.list), func(i int) bool { return bytes.Compare(r.list[i].Prefix, key) > 0 }) - 1
	for ; i >= 0; i = r.list[i].shorter {
		if x := &r.list[i]; version < x.Index && x.Index <= at && bytes.HasPrefix(key, x.Prefix) {
			return true
		}
	}
	return false
}

// anyBetween reports whether there is a range tombstone above one index and up to another.
func (r *ranges) anyBetween(after, upTo uint64) bool {
	return r != nil && slices.ContainsFunc(r.list, func(x rangeTombstone) bool {
		return after < x.Index && x.Index <= upTo
	})
}

// HasRanges reports whether a range tombstone above one index and up to another is not swept yet.
func (d *Dir) HasRanges(after, upTo uint64) bool { return d.ranges.Load().anyBetween(after, upTo) }

// maxRanges is the number of range tombstones from which a node accepts no deletion of a prefix.
// Each change copies their list, and state.json has their prefixes.
const maxRanges = 4096

// SweeperIsBehind reports whether deletions of prefixes should be refused until the sweeper has
// finished earlier ones.
func (s *Store) SweeperIsBehind() bool {
	r := s.Live().ranges.Load()
	return r != nil && len(r.list) >= maxRanges
}

// changeRanges replaces the list of range tombstones.
func (d *Dir) changeRanges(change func(list []rangeTombstone) []rangeTombstone) {
	d.rangeMu.Lock()
	defer d.rangeMu.Unlock()
	old := d.ranges.Load()
	var list []rangeTombstone
	if old != nil {
		list = slices.Clone(old.list)
	}
	list = change(list)
	if len(list) > 0 {
		d.ranges.Store(newRanges(list))
	} else {
		d.ranges.Store(nil)
	}
	if old != nil {
		close(old.replaced)
	}
}

// addRanges adds the range tombstones of an entry. The caller has written the entry's other
// changes and updated the empty ranges, and publishes the entry afterwards.
func (d *Dir) addRanges(index uint64, prefixes keys.Prefixes) {
	d.changeRanges(func(list []rangeTombstone) []rangeTombstone {
		// After a replay the sweep and the count start again.
		pinned := 0
		list = slices.DeleteFunc(list, func(x rangeTombstone) bool {
			if x.Index != index {
				return false
			}
			_, same := slices.BinarySearchFunc(prefixes, x.Prefix, bytes.Compare)
			if same {
				pinned++
			}
			return same
		})
		for range len(prefixes) - pinned {
			d.pinUnpublished(index - 1)
		}
		for _, prefix := range prefixes {
			d.rangeID++
			list = append(list, rangeTombstone{
				id:        d.rangeID,
				Index:     index,
				Prefix:    bytes.Clone(prefix),
				uncounted: true,
			})
		}
		return list
	})
}

// loadRanges adds the range tombstones of state.json.
func (d *Dir) loadRanges(list []rangeTombstone) {
	if len(list) == 0 {
		return
	}
	for i := range list {
		d.rangeID++
		list[i].id = d.rangeID
		d.pinUnpublished(list[i].Index - 1)
	}
	d.ranges.Store(newRanges(list))
}

// storedRanges returns the range tombstones that state.json needs with a durable index.
func (d *Dir) storedRanges(durable uint64) []rangeTombstone {
	r := d.ranges.Load()
	if r == nil {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(r.list), func(x rangeTombstone) bool { return x.swept || x.Index > durable })
}

// WaitSwept waits until the published range tombstones are swept, and Counts excludes their keys.
// Errors: ctx's, ErrClosed, ErrSuperseded.
func (s *Store) WaitSwept(ctx context.Context) error {
	d, err := s.acquire()
	if err != nil {
		return err
	}
	defer d.Release()
	upTo := d.published.Load()
	if d.HasRanges(0, upTo) {
		s.WakeSweeper() // it may pause after an error whose cause is gone
	}
	for {
		r := d.ranges.Load()
		if !r.anyBetween(0, upTo) {
			return nil
		}
		if d.superseded.Load() {
			return ErrSuperseded
		}
		select {
		case <-r.replaced:
		case <-ctx.Done():
			return ctx.Err()
		case <-s.closing.Done():
			return ErrClosed
		}
	}
}
