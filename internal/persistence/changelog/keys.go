package changelog

import (
	"bytes"
	"cmp"
	"errors"
	"slices"
)

// keyCursor reads the matching keys of one segment in order.
type keyCursor struct {
	segment *segment
	part    int // the number of the segment in Keys.parts
	filter  Filter
	entry   keyEntry
	done    bool
	ahead   []keyEntry // read already; filter.From is the key after them
}

// next moves to the next key, or sets done.
func (c *keyCursor) next() (err error) {
	for {
		if len(c.ahead) == 0 {
			c.ahead, err = c.segment.keysFrom(c.filter)
		}
		if err != nil || len(c.ahead) == 0 || c.filter.endsBefore(c.ahead[0].key) {
			c.done = true
			return err
		}
		c.entry = c.ahead[0]
		c.ahead = c.ahead[1:]
		if len(c.ahead) == 0 {
			c.filter.From = successor(c.entry.key)
		}
		if c.filter.SkipNoise && c.entry.noise {
			continue
		}
		ok, next := c.filter.allows(c.entry.key)
		if ok || next == nil {
			c.done = !ok
			return nil
		}
		c.ahead = nil
		c.filter.From = next
	}
}

// Keys lists the keys that have changes in a Range, in byte order and each once. It reads no
// changes to do so. Therefore it also lists keys that changed only outside the range, in its first
// or last segment.
type Keys struct {
	of     Range
	filter Filter
	parts  []part
	// cursors has one cursor for each segment with further keys, sorted by key and then by age. The
	// current one is last.
	cursors []*keyCursor
}

// Keys returns a list that is at its first matching key.
func (r Range) Keys(f Filter) (*Keys, error) {
	k := &Keys{of: r, filter: f}
	return k, k.seek(f.From)
}

// seek begins at a key, with the segments that the log has now.
func (k *Keys) seek(key []byte) (err error) {
	k.filter.From = key
	k.cursors = nil
	k.parts, err = k.of.parts(k.filter)
	for i := 0; err == nil && i < len(k.parts); i++ {
		err = k.advance(&keyCursor{segment: k.parts[i].segment, part: i, filter: k.filter})
	}
	if errors.Is(err, errSegmentLost) {
		return k.seek(key)
	}
	return err
}

// advance moves a cursor to its next key, and adds it to k.cursors.
func (k *Keys) advance(c *keyCursor) error {
	if err := c.next(); err != nil || c.done {
		return err
	}
	at, _ := slices.BinarySearchFunc(k.cursors, c, func(a, b *keyCursor) int {
		return cmp.Or(bytes.Compare(b.entry.key, a.entry.key), cmp.Compare(b.part, a.part))
	})
	k.cursors = slices.Insert(k.cursors, at, c)
	return nil
}

func (k *Keys) current() *keyCursor { return k.cursors[len(k.cursors)-1] }

// Key returns the current key; nil at the end.
func (k *Keys) Key() []byte {
	if len(k.cursors) == 0 {
		return nil
	}
	return k.current().entry.key
}

// Next moves to the next key.
func (k *Keys) Next() error {
	for key := k.Key(); key != nil && bytes.Equal(k.Key(), key); {
		c := k.current()
		k.cursors = k.cursors[:len(k.cursors)-1]
		err := k.advance(c)
		if errors.Is(err, errSegmentLost) {
			return k.seek(successor(key))
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Before returns the record that the first change of the current key has replaced. It is nil if
// that change has created the key, or if the range has no change of it.
func (k *Keys) Before() ([]byte, error) {
	c := k.current()
	rest := k.of
	rest.from = k.parts[c.part].from
	if c.entry.created && rest.from == c.segment.from {
		return nil, nil // so the short-lived keys of a queue cost no reads
	}
	first, err := rest.First(c.entry.key)
	return first.Before, err
}
