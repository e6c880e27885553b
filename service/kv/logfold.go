package kv

import (
	"bytes"
	"hash/maphash"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// Folding keeps the writes of programs from burying those of people.
//
// A series is the writes of one key with the same author and message. A long series is busy. A
// family is the short series that differ only in numbers, such as the creations of jobs/1, jobs/2
// and so on. A large family is busy too. Long series leave their family, so that a rare change of
// shard/7 stays visible beside the busy keys shard/1 to shard/6.
//
// A change is folded if each of its keys is busy. Comparing whole changes would not work, because
// clients combine concurrent writes into ever different batches.
const (
	busySeries = 10 // changes
	busyFamily = 20 // changes, and also series
	// busyFamilyWithMessage is higher, because a pipeline's messages are often the ids of commits.
	busyFamilyWithMessage = 200
	// maxBusyKeys is the most keys of a change that can be folded.
	maxBusyKeys = 1024
	// maxRest is the longest time between two changes of a series or family.
	maxRest = time.Hour
	// seriesPerFolder is how many long series of an author a page shows for one top-level folder.
	seriesPerFolder = 3
	// minIDLength is the length from which hexadecimal digits and hyphens count as a number.
	minIDLength = 7
)

// noRow marks a run that is not on the page.
const noRow = -1

// run is the common part of a series and a family: changes without a rest.
type run struct {
	changes int
	// index and time belong to the oldest change so far.
	index uint64
	time  time.Time
	// row is the position on the page of the entry that counts the folded changes.
	row int
}

func (s *run) add(e LogEntry) {
	if e.Index != s.index {
		s.changes++
	}
	s.index, s.time = e.Index, e.Time
}

// excludes reports whether a change at a time is too old to join the run.
func (s *run) excludes(t time.Time) bool { return s.time.Sub(t) > maxRest }

type family struct {
	run
	members int // short series
	busyAt  int // busyFamily or busyFamilyWithMessage
}

type series struct {
	run
	id     uint64
	family *family
}

func (s *series) isLong() bool { return s.changes >= busySeries }

func (s *series) isRare() bool {
	return !s.isLong() && min(s.family.members, s.family.changes) < s.family.busyAt
}

// isDecided reports whether the changes up to a time have no effect on the folding of c.
func (c change) isDecided(t time.Time) bool {
	return !slices.ContainsFunc(c.series, func(s *series) bool { return !s.isLong() && !s.family.excludes(t) })
}

// busyFinder finds the busy changes of a log. Its maps have hashes, because keys can be long.
type busyFinder struct {
	seed     maphash.Seed
	series   map[uint64]*series
	families map[uint64]*family
	// folders has the rows of the long series, by author and top-level folder.
	folders map[uint64][]int
}

func newBusyFinder() *busyFinder {
	return &busyFinder{maphash.MakeSeed(), map[uint64]*series{}, map[uint64]*family{}, map[uint64][]int{}}
}

// likeness is what the members of a series, a family or a folder have in common.
type likeness struct {
	author, message, key string
	created, deleted     bool
	// several tells the deletion of a whole queue from those of its items.
	several bool
}

// join adds the entries of a change to their series, and returns these.
func (b *busyFinder) join(entries []LogEntry) []*series {
	joined := make([]*series, len(entries))
	for i, e := range entries {
		like := likeness{author: e.Author, message: e.Message, key: string(e.Key), deleted: e.Kind == wire.KeyDeleted}
		like.several = like.deleted && len(entries) > 1
		id := maphash.Comparable(b.seed, like)
		s := b.series[id]
		if s == nil || s.excludes(e.Time) {
			s = &series{run{row: noRow}, id, b.joinFamily(e, like)}
			b.series[id] = s
		}
		s.add(e)
		s.family.add(e)
		if s.changes == busySeries {
			s.family.members--
		}
		joined[i] = s
	}
	return joined
}

// joinFamily returns the family of a new series whose newest entry is e.
func (b *busyFinder) joinFamily(e LogEntry, like likeness) *family {
	like.key = withoutNumbers(like.key)
	like.message = withoutNumbers(like.message)
	like.created = e.Kind == wire.KeyCreated
	id := maphash.Comparable(b.seed, like)
	f := b.families[id]
	if f == nil || f.excludes(e.Time) {
		f = &family{run: run{row: noRow}, busyAt: busyFamily}
		if e.Message != "" {
			f.busyAt = busyFamilyWithMessage
		}
		b.families[id] = f
	}
	f.members++
	return f
}

// forget removes the short series that end with a change. Generated names would fill the memory.
func (b *busyFinder) forget(c change) {
	for _, s := range c.series {
		if !s.isLong() && s.index == c.entries[0].Index && b.series[s.id] == s {
			delete(b.series, s.id)
		}
	}
}

// rowOf returns the row into which a change is folded, or own if the page should show it there.
func (b *busyFinder) rowOf(c change, own int) int {
	if len(c.series) == 0 || slices.ContainsFunc(c.series, (*series).isRare) {
		return own
	}
	s := c.series[0]
	switch {
	case s.row != noRow:
	case s.isLong():
		s.row = b.rowInFolder(c.entries[0], own)
	case s.family.row == noRow:
		s.row, s.family.row = own, own
	default:
		s.row = s.family.row
	}
	return s.row
}

// rowInFolder is rowOf for the newest change of a long series.
func (b *busyFinder) rowInFolder(e LogEntry, own int) int {
	folder := e.Key[:bytes.IndexByte(e.Key, '/')+1]
	id := maphash.Comparable(b.seed, likeness{author: withoutNumbers(e.Author), key: withoutNumbers(string(folder))})
	if rows := b.folders[id]; len(rows) == seriesPerFolder {
		return rows[len(rows)-1]
	}
	b.folders[id] = append(b.folders[id], own)
	return own
}

// withoutNumbers replaces each decimal number and each hexadecimal id, such as a UUID, by a 0.
func withoutNumbers(text string) string {
	pattern := make([]byte, 0, len(text))
	for text != "" {
		rest := strings.TrimLeftFunc(text, isInID)
		if len(text)-len(rest) < minIDLength {
			rest = strings.TrimLeftFunc(text, isDigit)
		}
		if len(rest) == len(text) {
			pattern = append(pattern, text[0])
			text = text[1:]
			continue
		}
		pattern = append(pattern, '0')
		text = rest
	}
	return string(pattern)
}

func isDigit(r rune) bool { return '0' <= r && r <= '9' }

func isInID(r rune) bool {
	return isDigit(r) || r == '-' || ('a' <= r && r <= 'f') || ('A' <= r && r <= 'F')
}
