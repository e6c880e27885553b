package keys

import (
	"bytes"
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/encoding/protowire"
)

// Deletion says that users' keys in a range may have been deleted, at Index or before. Unlike
// the engine's tombstones, deletions are never dropped, so every deleted key is in one of them.
// To stay within a bound they are merged into wider ranges.
type Deletion struct {
	// From and To are stored keys, and To is exclusive. Without To the range is the key From.
	From, To []byte
	Index    uint64
}

// deletionLevels has the size of each record of deletions, in bytes. An entry appends to the first
// one, and a full record moves into the next. So most entries write only a small record.
var deletionLevels = [...]int{512, 4 << 10, MaxDeletionsLen}

const (
	// MaxDeletionsLen is the size of the largest record of deletions, in bytes.
	MaxDeletionsLen = 32 << 10
	// maxDeletionKey is the length at which a stored key counts as the prefix of this length.
	maxDeletionKey = 256
)

func deletionsKey(level int) []byte { return join(deletionsPrefix, []byte{'0' + byte(level)}) }

// NewDeletion returns the deletion of a stored key, or of all that have it as a prefix.
func NewDeletion(stored []byte, prefix bool, index uint64) Deletion {
	d := Deletion{From: stored[:min(len(stored), maxDeletionKey)], Index: index}
	if prefix || len(stored) > maxDeletionKey {
		d.To = PrefixEnd(d.From)
	}
	return d
}

// Overlaps reports whether the range has a key of from..to; to is exclusive.
func (d Deletion) Overlaps(from, to []byte) bool {
	if len(d.To) == 0 {
		return bytes.Compare(from, d.From) <= 0 && bytes.Compare(d.From, to) < 0
	}
	return bytes.Compare(from, d.To) < 0 && bytes.Compare(d.From, to) < 0
}

// End returns the lowest key above the range.
func (d Deletion) End() []byte {
	if len(d.To) == 0 {
		return append(slices.Clip(d.From), 0)
	}
	return d.To
}

func sizeOf(list []Deletion) (n int) {
	for _, d := range list {
		n += protowire.SizeBytes(len(d.From)) + protowire.SizeBytes(len(d.To)) + protowire.SizeVarint(d.Index)
	}
	return n
}

func appendDeletions(b []byte, list []Deletion) []byte {
	for _, d := range list {
		b = protowire.AppendVarint(protowire.AppendBytes(protowire.AppendBytes(b, d.From), d.To), d.Index)
	}
	return b
}

// DecodeDeletions calls fn for each deletion of a stored value, with which it shares memory.
func DecodeDeletions(b []byte, fn func(Deletion)) error {
	if len(b) == 0 || b[0] != recordFormat {
		return fmt.Errorf("decoding deletions: %w: unknown format", errRecord)
	}
	for b = b[1:]; len(b) > 0; {
		from, i := protowire.ConsumeBytes(b)
		to, j := protowire.ConsumeBytes(b[max(i, 0):])
		index, k := protowire.ConsumeVarint(b[max(i, 0)+max(j, 0):])
		if n := min(i, j, k); n < 0 {
			return badWire(n)
		}
		fn(Deletion{from, to, index})
		b = b[i+j+k:]
	}
	return nil
}

// ReadDeletions calls fn for each deletion of a state, in no order.
func ReadDeletions(from Getter, fn func(Deletion)) error {
	for level := range deletionLevels {
		value, found, err := from.Get(deletionsKey(level))
		if err == nil && found {
			err = DecodeDeletions(value, fn)
		}
		if err != nil {
			return fmt.Errorf("reading the deletions of keys: %w", err)
		}
	}
	return nil
}

// AddDeletions adds deletions to a state, which it reads with from and writes with set.
func AddDeletions(from Getter, set func(stored, value []byte), list []Deletion) error {
	added := appendDeletions(nil, list)
	for level, limit := range deletionLevels {
		key := deletionsKey(level)
		old, found, err := from.Get(key)
		if err != nil {
			return fmt.Errorf("reading the deletions of keys: %w", err)
		}
		if !found {
			old = EmptyRecord()
		}
		value := slices.Concat(old, added)
		if len(value) > limit && level == len(deletionLevels)-1 {
			value, err = shrinkDeletions(value, limit)
			if err != nil {
				return err
			}
		}
		if len(value) <= limit {
			set(key, value)
			break
		}
		set(key, EmptyRecord())
		added = value[1:]
	}
	return nil
}

// ForgetDeletedNames removes the names below a stored prefix from the deletions of a state. The
// wider ranges still cover these keys, so the index of a prefix does not fall.
func ForgetDeletedNames(from Getter, set func(stored, value []byte), prefix []byte) error {
	var list []Deletion
	if err := ReadDeletions(from, func(d Deletion) { list = append(list, d) }); err != nil {
		return err
	}
	all, err := shrinkDeletions(appendDeletions(EmptyRecord(), ConcealDeletions(list, prefix)), MaxDeletionsLen)
	if err != nil {
		return err
	}
	last := len(deletionLevels) - 1
	for level := range last {
		set(deletionsKey(level), EmptyRecord())
	}
	set(deletionsKey(last), all)
	return nil
}

// shrinkDeletions returns a record of at most limit bytes that covers the deletions of value.
func shrinkDeletions(value []byte, limit int) ([]byte, error) {
	var list []Deletion
	if err := DecodeDeletions(value, func(d Deletion) { list = append(list, d) }); err != nil {
		return nil, err
	}
	return encodeFitting(list, limit), nil
}

// MergeDeletions returns deletions of about limit bytes at most that cover those of list, and share
// no memory with them. It modifies list.
func MergeDeletions(list []Deletion, limit int) (merged []Deletion) {
	_ = DecodeDeletions(encodeFitting(list, limit), func(d Deletion) { merged = append(merged, d) }) // never fails
	return merged
}

func encodeFitting(list []Deletion, limit int) []byte {
	byRange := func(a, b Deletion) int { return cmp.Or(bytes.Compare(a.From, b.From), bytes.Compare(a.To, b.To)) }
	slices.SortFunc(list, func(a, b Deletion) int { return cmp.Or(byRange(a, b), cmp.Compare(b.Index, a.Index)) })
	list = slices.CompactFunc(list, func(a, b Deletion) bool { return byRange(a, b) == 0 })
	return appendFitting(EmptyRecord(), list, limit-1)
}

// appendFitting appends a sorted list in at most budget bytes, or as one range. The branches of the
// list get equal shares, and what a small one does not need goes to the others. So many deletions
// in one folder do not make a range that has the keys of another.
func appendFitting(b []byte, list []Deletion, budget int) []byte {
	if len(list) == 1 || sizeOf(list) <= budget {
		return appendDeletions(b, list)
	}
	start, parts := len(b), branches(list)
	slices.SortStableFunc(parts, func(a, b []Deletion) int { return len(a) - len(b) })
	for i, part := range parts {
		b = appendFitting(b, part, (budget-(len(b)-start))/(len(parts)-i))
	}
	if len(b)-start <= budget {
		return b
	}
	all := Deletion{From: list[0].From}
	for _, d := range list {
		if end := d.End(); bytes.Compare(end, all.To) > 0 {
			all.To = end
		}
		all.Index = max(all.Index, d.Index)
	}
	return appendDeletions(b[:start], []Deletion{all})
}

// branches divides a sorted list by the byte after the common prefix of its keys.
func branches(list []Deletion) (parts [][]Deletion) {
	at := len(CommonPrefix(list[0].From, list[len(list)-1].From))
	for len(list) > 0 {
		n := 1
		for n < len(list) && len(list[0].From) > at && list[n].From[at] == list[0].From[at] {
			n++
		}
		parts, list = append(parts, list[:n]), list[n:]
	}
	return parts
}

// CommonPrefix returns the part of a with which b begins, too.
func CommonPrefix(a, b []byte) []byte {
	n := 0
	for n < min(len(a), len(b)) && a[n] == b[n] {
		n++
	}
	return a[:n]
}

// ConcealDeletions returns deletions that cover those of list, and name no key with a stored
// prefix.
func ConcealDeletions(list []Deletion, prefix []byte) []Deletion {
	list = slices.Clone(list)
	whole := NewDeletion(prefix, true, 0)
	for i := range list {
		d := &list[i]
		if end := d.End(); len(end) > len(whole.From) && bytes.HasPrefix(end, whole.From) {
			d.To = whole.To
		}
		if bytes.HasPrefix(d.From, whole.From) {
			d.From = whole.From
		}
	}
	return list
}
