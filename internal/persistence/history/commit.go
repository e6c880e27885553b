package history

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Commit has the changes of consecutive entries.
type Commit struct {
	// Writes are in order of index, then key.
	Writes []Write
	// Ranges are prefixes of users' keys that the entry at RangeAt, the last one, has deleted.
	// The history reads their keys from the engine.
	Ranges  keys.Prefixes
	RangeAt uint64
	// RangeAnnotation is the annotation of that entry.
	RangeAnnotation *record.Annotation
	// Format is the format of the Raft log. Members copy each other's changes, so it decides how
	// these are stored.
	Format uint32
}

// Write is the net effect of one entry on one stored key.
type Write struct {
	Index         uint64
	Key           []byte
	Before, After Record
	// Annotation is that of the entry.
	Annotation *record.Annotation
	// DeletedPrefix is the length of the stored prefix of Key that the entry has deleted; 0 = none.
	DeletedPrefix int
}

// Record is a stored record. The zero value means that the key is absent.
type Record struct {
	Value []byte
	// Omitted is the number of bytes that Value lacks. Such a record is read from the engine.
	Omitted int
}

// queuedBytes returns how much c counts toward the bounds of the queue. A replaced record that is
// not in memory does not count, like those of a deleted prefix: otherwise one entry that deletes a
// thousand large values would make all later ones wait for their copy.
func (c Commit) queuedBytes() (size int64) {
	for i := range c.Writes {
		w := &c.Writes[i]
		size += int64(len(w.Key) + len(w.Before.Value) + len(w.After.Value) + w.After.Omitted + queuedWriteBytes)
	}
	for _, prefix := range c.Ranges {
		size += int64(len(prefix) + queuedWriteBytes)
	}
	if c.RangeAt > 0 {
		size += wakeBytes
	}
	return size
}

// errStop ends a changeSource or a logScan whose receiver takes no more changes.
var errStop = errors.New("stop")

// changeSource turns commits into the changes of one log. There is one change for each index and
// key, in that order, whether or not this node has used a range tombstone. So the positions of
// changes are equal on all nodes.
type changeSource struct {
	h      *History
	log    *namedLog
	after  uint64 // changes up to this index are left out
	yield  func(changelog.Change, error) bool
	commit *Commit // the current one
	writes []Write // the rest of the current commit
	// held has the newest change and the Unchanged ones after it, which have heldBytes. Only the
	// next change shows whether the first is the last that an undo of its index needs.
	held      []changelog.Change
	heldBytes int
	// number is the last Change.Number of the index.
	number uint64
	// lastAnnotation is the index of the newest annotation; 0 = not read yet.
	lastAnnotation uint64
	// lastKey is the index of the newest change of a user's key.
	lastKey uint64
	// decoded is space for the two records of a change.
	decoded [2]record.KV
}

func (s *changeSource) addCommits(commits []Commit) error {
	for i, c := range commits {
		s.commit, s.writes = &commits[i], c.Writes
		if c.RangeAt > s.after && s.log == &s.h.keys {
			if err := s.addRanges(c); err != nil {
				return err
			}
		}
		if err := s.addWritesBefore(math.MaxUint64, nil); err != nil {
			return err
		}
	}
	return s.yieldHeld(true)
}

// addRanges adds the deletions of the keys with a commit's prefixes, and of the holds on them.
func (s *changeSource) addRanges(c Commit) error {
	var prefixes [][]byte
	for _, prefix := range c.Ranges {
		prefixes = append(prefixes, keys.KVKey(prefix))
	}
	for _, prefix := range append(prefixes, []byte(keys.HeldPrefix)) {
		err := s.h.engine.Records(c.RangeAt-1, prefix, c.Ranges.Owns, func(key, old []byte) error {
			return s.addDeleted(Write{
				Index: c.RangeAt, Key: bytes.Clone(key), Before: Record{Value: bytes.Clone(old)},
				Annotation: c.RangeAnnotation, DeletedPrefix: len(prefix),
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}

// addDeleted adds the change of a record that a range tombstone hides. The same entry may have
// written the key again.
func (s *changeSource) addDeleted(w Write) error {
	if err := s.addWritesBefore(w.Index, w.Key); err != nil {
		return err
	}
	if len(s.writes) > 0 && bytes.Equal(s.writes[0].Key, w.Key) {
		w.After = s.writes[0].After
		s.writes = s.writes[1:]
	}
	return s.add(&w)
}

// addWritesBefore adds the writes that precede a key of an index.
func (s *changeSource) addWritesBefore(index uint64, key []byte) error {
	for ; len(s.writes) > 0; s.writes = s.writes[1:] {
		w := &s.writes[0]
		if w.Index == index && bytes.Compare(w.Key, key) >= 0 {
			break
		}
		if err := s.add(w); err != nil {
			return err
		}
	}
	return nil
}

func (s *changeSource) add(w *Write) error {
	if s.h.closing.Err() != nil {
		return context.Cause(s.h.closing)
	}
	if w.Index <= s.after || s.h.logOf(w.Key) != s.log {
		return nil
	}
	before, err := s.complete(w.Key, w.Before, w.Index-1)
	if err != nil {
		return err
	}
	after, err := s.complete(w.Key, w.After, w.Index)
	if err != nil {
		return err
	}
	c := changelog.Change{Key: w.Key, Before: before, After: after}
	c.Index = w.Index
	if isUsers(c.Key) {
		s.classifyKey(&c, w)
		omitValue(&c, s.commit)
		s.lastKey = c.Index
	} else {
		classifyOther(&c)
	}
	if !c.Kind.IsAnnotation() {
		return s.hold(c)
	}
	if err := s.linkAnnotation(&c); err != nil {
		return err
	}
	if err := s.hold(c); err != nil || w.Annotation.GetChange() == 0 {
		return err
	}
	return s.hold(markOf(c.Index, w.Annotation, s.lastKey == c.Index))
}

// linkAnnotation sets Since in the change of an annotation. Unlike a key, an annotation does not
// contain its index.
func (s *changeSource) linkAnnotation(c *changelog.Change) (err error) {
	c.Since = s.lastAnnotation
	if c.Since == 0 && c.Before != nil {
		_, c.Since, err = s.h.engine.Record(c.Index-1, c.Key)
	}
	s.lastAnnotation = c.Index
	return err
}

// maxHeldBytes bounds changeSource.held. It is more than the values of one transaction.
const maxHeldBytes = 16 << 20

// hold yields the held changes as soon as their Number and Last are known, and holds the next one.
// Users' keys sort before all other records.
func (s *changeSource) hold(next changelog.Change) (err error) {
	continues := len(s.held) > 0 && next.Index == s.held[0].Index && isUsers(next.Key)
	if !continues || next.Kind != changelog.Unchanged || s.heldBytes > maxHeldBytes {
		err = s.yieldHeld(!continues)
	}
	s.held = append(s.held, next)
	s.heldBytes += len(next.Before) + len(next.After) + queuedWriteBytes
	return err
}

// yieldHeld yields the held changes. last says that no user's key of their index follows.
func (s *changeSource) yieldHeld(last bool) error {
	for i, c := range s.held {
		if i == 0 && isUsers(c.Key) && (last || c.Kind != changelog.Unchanged) {
			s.number++
			c.Number, c.Last = s.number, last
		}
		if !s.yield(c, nil) {
			return errStop
		}
	}
	if last {
		s.number = 0
	}
	s.held, s.heldBytes = s.held[:0], 0
	return nil
}

func isUsers(stored []byte) bool {
	_, is := keys.UserKey(stored)
	return is
}

// complete returns the record of a key at an index. It reads the engine if known has only a part.
func (s *changeSource) complete(key []byte, known Record, index uint64) ([]byte, error) {
	if known.Omitted == 0 {
		return known.Value, nil
	}
	stored, _, err := s.h.engine.Record(index, key)
	if err == nil && stored == nil {
		err = fmt.Errorf("the engine lacks a record of index %d", index)
	}
	return stored, err
}
