package badgerfiles

import (
	"cmp"
	"io"
	"math"
	"slices"

	"github.com/dgraph-io/badger/v4/y"
)

const (
	// ManyVersions is the number of versions of one key after which a scan seeks to the next key. A
	// seek costs about as much as these steps.
	ManyVersions = 12
	// eagerKeys is the number of keys for which a source then seeks after one step, because
	// neighbors tend to have as many versions. A wrong guess costs one seek for each.
	eagerKeys = 32
)

// nextKeySuffix turns a key into the highest version of the next possible key.
var nextKeySuffix = y.KeyWithTs([]byte{0}, math.MaxUint64)

// source is the iterator of one memtable, one table of level zero, or one lower level.
type source struct {
	y.Iterator
	// age orders sources that have the same version after a replay. The lowest wins, as in Badger.
	age int
	// key is the current key with its version. It is valid until the source moves.
	key []byte
	// eager is the number of further keys whose old versions are skipped with a seek.
	eager int
	// target is the buffer for the key of a seek.
	target []byte
}

func compareSources(a, b *source) int { return cmp.Or(y.CompareKeys(a.key, b.key), a.age-b.age) }

// skip moves past all versions of key, at which the source is. A seek clears the error of a table's
// iterator, so skip never seeks in a source that has failed. A level continues with its next table
// after an error, and a seek forward does not return to the damaged one.
func (s *source) skip(key []byte) {
	s.Next()
	for steps := 1; s.Valid() && y.SameKey(s.Key(), key); steps++ {
		if steps == ManyVersions {
			s.eager = eagerKeys
		}
		if s.eager > 0 {
			s.eager--
			s.target = append(s.target[:0], y.ParseKey(key)...)
			s.target = append(s.target, nextKeySuffix...)
			s.Seek(s.target)
			return
		}
		s.Next()
	}
}

// newestMerge is a y.Iterator that merges sources, and omits the versions that were already
// overwritten at readAt. Badger's own merge can skip them only with a seek in all sources, although
// few have a given key. Versions after readAt are not omitted, because badger.Iterator does that.
type newestMerge struct {
	io.Closer // Badger's merge, which owns the sources
	readAt    uint64
	sources   []*source
	// valid has the sources that are not at their end, sorted with compareSources.
	valid []*source
	// skipped is a copy of the key that Next leaves.
	skipped []byte
}

func (m *newestMerge) add(it y.Iterator) {
	m.sources = append(m.sources, &source{Iterator: it, age: len(m.sources)})
}

// Rewind implements y.Iterator.
func (m *newestMerge) Rewind() { m.moveAll(y.Iterator.Rewind) }

// Seek implements y.Iterator.
func (m *newestMerge) Seek(key []byte) { m.moveAll(func(it y.Iterator) { it.Seek(key) }) }

func (m *newestMerge) moveAll(move func(y.Iterator)) {
	m.valid = m.valid[:0]
	for _, s := range m.sources {
		move(s.Iterator)
		if s.Valid() {
			s.key = s.Key()
			m.valid = append(m.valid, s)
		}
	}
	slices.SortFunc(m.valid, compareSources)
}

// Next implements y.Iterator.
func (m *newestMerge) Next() {
	if y.ParseTs(m.Key()) > m.readAt {
		m.valid[0].Next()
		m.sortFirst()
		return
	}
	m.skipped = append(m.skipped[:0], m.Key()...)
	for m.Valid() && y.SameKey(m.Key(), m.skipped) {
		m.valid[0].skip(m.skipped)
		m.sortFirst()
	}
}

// sortFirst restores the order after the first source has moved.
func (m *newestMerge) sortFirst() {
	first := m.valid[0]
	if !first.Valid() {
		m.valid = slices.Delete(m.valid, 0, 1)
		return
	}
	first.key = first.Key()
	for i := 1; i < len(m.valid) && compareSources(m.valid[i], first) < 0; i++ {
		m.valid[i-1], m.valid[i] = m.valid[i], m.valid[i-1]
	}
}

// Valid implements y.Iterator.
func (m *newestMerge) Valid() bool { return len(m.valid) > 0 }

// Key implements y.Iterator.
func (m *newestMerge) Key() []byte { return m.valid[0].key }

// Value implements y.Iterator.
func (m *newestMerge) Value() y.ValueStruct { return m.valid[0].Value() }
