package noise

import (
	"cmp"
	"encoding/binary"
	"math/rand/v2"
	"slices"
)

const (
	// maxRecent bounds one of the two generations of a recent.
	maxRecent = 50_000
	// maxBusyStreaks bounds busyStreaks, and so the result of Save to 1 MiB.
	maxBusyStreaks = 32_000
)

// recent is a map that forgets. When the young generation is full, it replaces the old one.
type recent[T any] struct{ young, old map[uint64]T }

func (m *recent[T]) get(id uint64) (value T, found bool) {
	value, found = m.young[id]
	if !found {
		value, found = m.old[id]
	}
	return value, found
}

func (m *recent[T]) put(id uint64, value T) {
	if m.young == nil || len(m.young) >= maxRecent {
		m.old, m.young = m.young, map[uint64]T{}
	}
	m.young[id] = value
}

// busyStreaks has the busy streaks, including those that have ended.
type busyStreaks struct {
	bySeries map[uint64][]streak // sorted by From
	count    int
}

func compareFrom(s streak, index uint64) int { return cmp.Compare(s.From, index) }

// find examines the last streak of each series that begins up to an index, and returns one that
// matches; nil if none does. The result is valid until the next add.
func (b *busyStreaks) find(series []uint64, index uint64, matches func(*streak) bool) *streak {
	for _, id := range series {
		streaks := b.bySeries[id]
		later, _ := slices.BinarySearchFunc(streaks, index+1, compareFrom)
		if later > 0 && matches(&streaks[later-1]) {
			return &streaks[later-1]
		}
	}
	return nil
}

// add adds a streak unless it is known. A full table forgets the half that has ended first.
func (b *busyStreaks) add(s streak) {
	if b.bySeries == nil || b.count >= maxBusyStreaks {
		all := b.all()
		*b = busyStreaks{bySeries: map[uint64][]streak{}}
		for _, kept := range all[len(all)/2:] {
			b.add(kept)
		}
	}
	at, known := slices.BinarySearchFunc(b.bySeries[s.Series], s.From, compareFrom)
	if !known {
		b.bySeries[s.Series] = slices.Insert(b.bySeries[s.Series], at, s)
		b.count++
	}
}

// all returns the streaks in the order of their last changes.
func (b *busyStreaks) all() (all []streak) {
	for _, streaks := range b.bySeries {
		all = append(all, streaks...)
	}
	slices.SortFunc(all, func(a, b streak) int { return cmp.Compare(a.To, b.To) })
	return all
}

// Save returns the busy streaks for Load; nil if there are none. They have hashes instead of names.
func (d *Detector) Save() []byte {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.busy.count == 0 {
		return nil
	}
	saved := binary.BigEndian.AppendUint64(nil, d.seed)
	saved, _ = binary.Append(saved, binary.BigEndian, d.busy.all()) // streaks have a fixed size
	return saved
}

// Load returns a Detector with the busy streaks in a result of Save, which may be nil. start is the
// last index that the node has applied before.
func Load(saved []byte, start uint64) *Detector {
	d := &Detector{seed: rand.Uint64(), start: start}
	n, err := binary.Decode(saved, binary.BigEndian, &d.seed)
	if err != nil {
		return d
	}
	streaks := make([]streak, len(saved[n:])/binary.Size(streak{}))
	_, _ = binary.Decode(saved[n:], binary.BigEndian, streaks) // the length fits
	for _, s := range streaks {
		d.busy.add(s)
	}
	return d
}
