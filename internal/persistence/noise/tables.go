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
	// maxBusyRuns bounds busyRuns, and so the result of Save to 1 MiB.
	maxBusyRuns = 32_000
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

// busyRuns has the busy runs, including those that have ended.
type busyRuns struct {
	bySeries map[uint64][]run // sorted by From
	count    int
}

func compareFrom(r run, index uint64) int { return cmp.Compare(r.From, index) }

// find examines the last run of each series that begins up to an index, and returns one that
// matches; nil if none does. The result is valid until the next add.
func (b *busyRuns) find(series []uint64, index uint64, matches func(*run) bool) *run {
	for _, id := range series {
		runs := b.bySeries[id]
		later, _ := slices.BinarySearchFunc(runs, index+1, compareFrom)
		if later > 0 && matches(&runs[later-1]) {
			return &runs[later-1]
		}
	}
	return nil
}

// add adds a run unless it is known. A full table forgets the half that has ended first.
func (b *busyRuns) add(r run) {
	if b.bySeries == nil || b.count >= maxBusyRuns {
		all := b.all()
		*b = busyRuns{bySeries: map[uint64][]run{}}
		for _, kept := range all[len(all)/2:] {
			b.add(kept)
		}
	}
	at, known := slices.BinarySearchFunc(b.bySeries[r.Series], r.From, compareFrom)
	if !known {
		b.bySeries[r.Series] = slices.Insert(b.bySeries[r.Series], at, r)
		b.count++
	}
}

// all returns the runs in the order of their last changes.
func (b *busyRuns) all() (all []run) {
	for _, runs := range b.bySeries {
		all = append(all, runs...)
	}
	slices.SortFunc(all, func(a, b run) int { return cmp.Compare(a.To, b.To) })
	return all
}

// Save returns the busy runs for Load; nil if there are none. They have hashes instead of names.
func (d *Detector) Save() []byte {
	d.mu.RLock()
	defer d.mu.RUnlock()
	if d.busy.count == 0 {
		return nil
	}
	saved := binary.BigEndian.AppendUint64(nil, d.seed)
	saved, _ = binary.Append(saved, binary.BigEndian, d.busy.all()) // runs have a fixed size
	return saved
}

// Load returns a Detector with the busy runs in a result of Save, which may be nil. start is the
// last index that the node has applied before.
func Load(saved []byte, start uint64) *Detector {
	d := &Detector{seed: rand.Uint64(), start: start}
	n, err := binary.Decode(saved, binary.BigEndian, &d.seed)
	if err != nil {
		return d
	}
	runs := make([]run, len(saved[n:])/binary.Size(run{}))
	_, _ = binary.Decode(saved[n:], binary.BigEndian, runs) // the length fits
	for _, r := range runs {
		d.busy.add(r)
	}
	return d
}
