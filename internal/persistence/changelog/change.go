package changelog

import (
	"cmp"
	"encoding/binary"
	"slices"
)

// Position is a place in the order of all changes: the change number Seq, from 0, of an index.
type Position struct{ Index, Seq uint64 }

// After returns the position that follows all changes up to index.
func After(index uint64) Position { return Position{Index: index + 1} }

// previousIndex returns the highest index that can have a change before p.
func (p Position) previousIndex() uint64 {
	if p.Seq > 0 {
		return p.Index
	}
	return p.Index - 1
}

func (p Position) compare(q Position) int {
	return cmp.Or(cmp.Compare(p.Index, q.Index), cmp.Compare(p.Seq, q.Seq))
}

func (p Position) less(q Position) bool { return p.compare(q) < 0 }

func earlier(p, q Position) Position {
	if p.less(q) {
		return p
	}
	return q
}

func later(p, q Position) Position {
	if p.less(q) {
		return q
	}
	return p
}

// Change is the effect of one entry of the Raft log on one key. The slices of a change that was
// read are shared with its whole block: do not modify them, and copy them to keep them for long.
type Change struct {
	Position
	Key []byte
	// Before and After are the key's records. They are empty if the key is absent.
	Before, After []byte
	// Omitted is the number of bytes that After lacks. Unless it is 0, After is only the record's
	// head (keys.CutValue), and the key's next change has the whole record as its Before.
	Omitted int
	// Since is the index that wrote Before; 0 = unknown.
	Since uint64
	// Number counts the changes that an undo of the index needs, from 1, and Last marks the last of
	// them. Number is 0 for all other changes. See Log.IsWhole.
	Number uint64
	Last   bool
	Class
}

// size returns the bytes that the change stores.
func (c *Change) size() int { return len(c.Key) + len(c.Before) + len(c.After) }

// All blocks consist of unsigned varints, and of byte strings that begin with their length.

func appendBytes(b, field []byte) []byte {
	return append(binary.AppendUvarint(b, uint64(len(field))), field...)
}

func appendBool(b []byte, set bool) []byte {
	if set {
		return append(b, 1)
	}
	return append(b, 0)
}

func appendPosition(b []byte, p Position) []byte {
	return binary.AppendUvarint(binary.AppendUvarint(b, p.Index), p.Seq)
}

func appendChange(b []byte, c *Change) []byte {
	b = appendPosition(b, c.Position)
	b = appendBytes(b, c.Key)
	b = appendBytes(b, c.Before)
	b = appendBytes(b, c.After)
	b = binary.AppendUvarint(b, c.Since)
	b = binary.AppendUvarint(b, c.Number)
	omittedAndLast := uint64(c.Omitted) << 1 // a bool in a block of blockFormat
	if c.Last {
		omittedAndLast |= 1
	}
	b = binary.AppendUvarint(b, omittedAndLast)
	b = append(b, byte(c.Kind))
	b = appendBytes(b, c.Evidence)
	b = appendBytes(b, []byte(c.Author))
	return binary.AppendUvarint(b, uint64(c.Folder))
}

// decoder reads the fields of a block. After an error it returns zero values.
type decoder struct {
	rest []byte
	err  error
}

func (d *decoder) fail() {
	d.rest = nil
	d.err = errFields
}

func (d *decoder) number() uint64 {
	if len(d.rest) > 1 && d.rest[0] < 0x80 { // most numbers have one byte
		value := d.rest[0]
		d.rest = d.rest[1:]
		return uint64(value)
	}
	value, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return value
}

// bytes returns nil for an empty string.
func (d *decoder) bytes() []byte {
	n := d.number()
	if n > uint64(len(d.rest)) {
		d.fail()
	}
	if n == 0 || d.err != nil {
		return nil
	}
	field := d.rest[:n:n]
	d.rest = d.rest[n:]
	return field
}

func (d *decoder) bool() bool { return d.number() != 0 }

func (d *decoder) position() Position { return Position{d.number(), d.number()} }

func (d *decoder) change() Change {
	c := Change{
		Position: d.position(),
		Key:      d.bytes(),
		Before:   d.bytes(),
		After:    d.bytes(),
		Since:    d.number(),
		Number:   d.number(),
	}
	omittedAndLast := d.number()
	c.Omitted, c.Last = int(omittedAndLast>>1), omittedAndLast&1 != 0
	c.Class = Class{Kind: Kind(d.number()), Evidence: d.bytes(), Author: string(d.bytes()), Folder: int(d.number())}
	return c
}

// skipAfterKey skips the fields of a change that follow its key.
func (d *decoder) skipAfterKey() {
	_, _ = d.bytes(), d.bytes()
	_, _, _ = d.number(), d.number(), d.number()
	_, _, _, _ = d.number(), d.bytes(), d.bytes(), d.number()
}

// decodeList decodes a block that is a sequence of items.
func decodeList[T any](block []byte, item func(*decoder) T) ([]T, error) {
	const sampleItems, maxEstimate = 4, 512
	var list []T
	d := decoder{rest: block}
	for len(d.rest) > 0 {
		list = append(list, item(&d))
		if len(list) == sampleItems { // growing step by step would allocate twice as much
			estimate := sampleItems * len(d.rest) / (len(block) - len(d.rest))
			list = slices.Grow(list, min(estimate+estimate/16, maxEstimate))
		}
	}
	return list, d.err
}
