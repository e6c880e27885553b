package noise

import (
	"bytes"
	"cmp"
	"encoding/binary"

	"github.com/cespare/xxhash/v2"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// write is what the rules need to know about a write, besides its key. The zero value means none.
type write struct {
	author string
	index  uint64
	time   int64 // in microseconds since 1970
	traits traits
	// cut is how many bytes the key is longer than the prefix that the write has deleted.
	cut uint16
	// change is what counts once: the name of a large change, or else index. It is not stored.
	change uint64
}

// traits separate the unlike writes of one author in one folder. So a queue, which creates and
// deletes keys, does not hide the update of a setting beside it. The values are stored.
type traits uint8

const (
	creates traits = 1 << iota
	deletes
	deletesPrefix
	expires    // the new value has a TTL or a session
	settled    // the old value is at least an hour old
	hasMessage // the entry has a message
)

func (w write) has(all traits) bool { return w.traits&all == all }

// writeOf returns the write of a record, without the traits settled and hasMessage.
func writeOf(kv *record.KV) write {
	w := write{author: kv.Author, index: kv.ModifyIndex, time: kv.Time}
	if kv.CreateIndex == kv.ModifyIndex {
		w.traits |= creates
	}
	if kv.Deadline != 0 || kv.Session != "" {
		w.traits |= expires
	}
	return w
}

// write returns the write of a change that replaces the value of another write.
func (c Change) write(replaced write) write {
	w := write{author: c.Annotation.GetAuthor(), time: c.Annotation.GetTime(), traits: deletes}
	if c.After != nil {
		w = writeOf(c.After)
	}
	w.index, w.change = c.Index, cmp.Or(c.Annotation.GetChange(), c.Index)
	if c.DeletedPrefix != nil { // all its keys count as one
		w.traits = deletes | deletesPrefix
		w.cut = uint16(len(c.Key) - len(c.DeletedPrefix))
	}
	if c.Before != nil && between(replaced.time, w.time) >= settledAge {
		w.traits |= settled
	}
	if c.Annotation.GetMessage() != "" {
		w.traits |= hasMessage
	}
	return w
}

// maxDepth bounds the work for a key. Deeper folders count as a part of its name.
const maxDepth = 12

// series has the ids of the series to which a write belongs.
type series struct {
	// key stands for the author's changes of the key.
	key uint64
	// path stands for the author's similar changes below the root and each folder of the key. The
	// last id, at depth, belongs to the key itself. The ids before top do not count.
	path       [maxDepth + 1]uint64
	top, depth int
}

func (s *series) folders() []uint64 { return s.path[s.top:s.depth] }

func (d *Detector) seriesOf(key []byte, w write) (s series) {
	name := key[:max(len(key)-int(w.cut), 0)]
	author := hash(d.seed, []byte(w.author))
	s.key = hash(author+uint64(w.traits&(hasMessage|deletesPrefix)), name)

	// With the depth in the ids, a queue of app/1, app/2 and so on does not cover app/config/x.
	name = bytes.TrimSuffix(name, []byte("/"))
	s.depth = min(bytes.Count(name, []byte("/"))+1, maxDepth)
	if w.has(settled) && s.depth > 1 {
		s.top = 1 // a few slow jobs must not cover the settings in all other folders
	}
	s.path[0] = hash(^author, []byte{byte(w.traits), byte(s.depth)})
	rest := name
	for i := 1; i < s.depth; i++ {
		var folder []byte
		folder, rest, _ = bytes.Cut(rest, []byte("/"))
		// Numbered and dated folders count as one, or the count would start again each day.
		if len(bytes.TrimLeft(folder, "0123456789-_:TZ")) == 0 {
			folder = nil
		}
		s.path[i] = hash(s.path[i-1], folder)
	}
	s.path[s.depth] = hash(s.path[s.depth-1], name)
	return s
}

func hash(seed uint64, data []byte) uint64 {
	var digest xxhash.Digest
	digest.ResetWithSeed(seed)
	_, _ = digest.Write(data) // never fails
	return digest.Sum64()
}

// evidence has the writes that must be in busy streaks for a change to be noise: its own, and that
// of the value that it replaces. Either is zero if it needs no proof.
type evidence struct{ own, replaced write }

func (e evidence) encode() (b []byte) {
	for _, w := range []write{e.own, e.replaced} {
		for _, number := range []uint64{w.index, uint64(w.traits), uint64(w.cut), uint64(len(w.author))} {
			b = binary.AppendUvarint(b, number)
		}
		b = append(b, w.author...)
	}
	return b
}

func decodeEvidence(b []byte) (e evidence, valid bool) {
	rest := bytes.NewBuffer(b)
	valid = true
	number := func() uint64 {
		n, err := binary.ReadUvarint(rest)
		valid = valid && err == nil
		return n
	}
	for _, w := range []*write{&e.own, &e.replaced} {
		w.index = number()
		w.traits = traits(number())
		w.cut = uint16(number())
		w.author = string(rest.Next(int(uint16(number()))))
	}
	return e, valid
}
