package history

import (
	"bytes"
	"hash/maphash"
	"math/bits"
	"time"

	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The class of a change decides how long it stays in a full history. See "Quiet and busy changes"
// in DESIGN.md.

const (
	// A streak ends when its key is not written for restTime.
	restTime = time.Hour
	// A streak is busy after busyChanges, or after fewChanges with more than busyBytes.
	busyChanges = 64
	fewChanges  = 8
	busyBytes   = 1 << 20
	// maxStreaks bounds one of the two generations of streaks.
	maxStreaks = 200_000
)

// streak counts the changes that one author has made to one key in a row.
type streak struct {
	bytes   uint32 // up to busyBytes
	changes uint8  // up to busyChanges
	// settled is set if the key had rested before, so it is not the item of a queue.
	settled bool
}

func (s streak) isBusy() bool {
	return s.changes >= busyChanges || (s.changes >= fewChanges && s.bytes >= busyBytes)
}

// level is 0 below 1 KiB, and grows by one for each factor of 4.
func (s streak) level() uint8 { return uint8(bits.Len32(s.bytes>>10)+1) / 2 }

// nameLevel separates generated names, which have many digits, from those that people choose.
// Nothing else tells the item of a queue from a setting that is deleted soon after its creation.
func nameLevel(name []byte) uint8 {
	const streakLevels = 8
	digits := 0
	for _, b := range name {
		if '0' <= b && b <= '9' {
			digits++
		}
	}
	return streakLevels * uint8(min(digits/3, 3))
}

// streaks has the recent streaks. When the young generation is full it replaces the old one. The
// log of the keys serializes all uses; see changelog.Options.Hindsight.
type streaks struct {
	seed       maphash.Seed
	young, old map[uint64]streak
}

func (t *streaks) id(c *changelog.Change) uint64 {
	return maphash.Bytes(t.seed, c.Key) ^ maphash.String(t.seed, c.Author)
}

func (t *streaks) get(id uint64) streak {
	if s, found := t.young[id]; found {
		return s
	}
	return t.old[id]
}

// extend adds a change to its streak, or begins one if the key has rested.
func (t *streaks) extend(c *changelog.Change, rested bool) streak {
	id := t.id(c)
	s := streak{settled: rested}
	if c.Before != nil && !rested {
		s = t.get(id)
	}
	s.changes = min(s.changes+1, busyChanges)
	s.bytes = min(s.bytes+uint32(len(c.Key)+len(c.Before)+len(c.After)), busyBytes)
	if c.Before == nil { // the name may have belonged to a busy key
		delete(t.young, id)
		delete(t.old, id)
	}
	if c.Before == nil || c.After == nil {
		return s // the items of a queue would push out the streaks of all other keys
	}
	if t.young == nil || len(t.young) >= maxStreaks {
		t.old, t.young = t.young, map[uint64]streak{}
	}
	t.young[id] = s
	return s
}

// classifyKey sets Routine, Since and the class in the change of a user's key.
func (h *History) classifyKey(c *changelog.Change, w *Write) {
	old, oldValid := decodeKV(c.Before)
	now, nowValid := decodeKV(c.After)
	c.Routine = oldValid && nowValid && keys.IsRoutineKV(old, now)
	c.Since = old.GetModifyIndex()
	c.Folder = bytes.LastIndexByte(c.Key, '/') + 1

	c.Author = record.VerifiedAuthor(now.GetAuthor())
	at := now.GetTime()
	if c.After == nil {
		c.Author = record.VerifiedAuthor(w.Annotation.GetAuthor())
		at = w.Annotation.GetTime()
	}
	switch {
	case w.DeletedPrefix > 0: // one group, so that its undo stays whole
		c.Kind, c.Folder = changelog.PrefixDeleted, w.DeletedPrefix
		c.Level = nameLevel(c.Key[:w.DeletedPrefix])
	case c.Routine && c.After == nil: // usually an expiry, which counts for the key's writer
		c.Kind, c.Author = changelog.Transient, record.VerifiedAuthor(old.GetAuthor())
	case c.Routine:
		c.Kind = changelog.Transient
	default:
		rested := old != nil && at-old.Time >= restTime.Microseconds()
		s := h.streaks.extend(c, rested)
		c.Kind, c.Level = s.kind(), s.level()+nameLevel(c.Key)
	}
}

// kind returns the kind of the streak's last change.
func (s streak) kind() changelog.Kind {
	switch {
	case s.isBusy():
		return changelog.Busy
	case s.settled && s.changes == 1:
		return changelog.Settled
	case s.settled && s.changes < fewChanges:
		return changelog.Lasting
	}
	return changelog.Fresh
}

// decodeKV returns nil for a record that is absent or invalid.
func decodeKV(stored []byte) (kv *record.KV, valid bool) {
	if stored == nil {
		return nil, true
	}
	kv, err := keys.DecodeKV(stored)
	return kv, err == nil
}

// classifyOther is classifyKey for all other records. Those of one kind form a group.
func classifyOther(c *changelog.Change) {
	c.Routine = true
	c.Folder = bytes.IndexByte(c.Key, ':') + 1
	switch kind, _ := keys.KindOf(c.Key); kind {
	case keys.KindHeld:
		c.Folder = len(keys.HeldPrefix)
	case keys.KindBackups:
		c.Folder = len(c.Key)
	case keys.KindAnnotation:
		c.Kind, c.Folder = changelog.Annotation, len(c.Key)
		var annotation record.Annotation
		err := keys.DecodeRecord(c.After, &annotation)
		if err == nil && annotation.SortedFrom == c.Index {
			c.Kind = changelog.ClockAnnotation
		}
	}
}

// hindsight is changelog.Options.Hindsight. The first changes of a busy key, the item of a queue
// and a new setting all look the same when they are written.
func (h *History) hindsight(c *changelog.Change, atRisk bool) changelog.Class {
	class := c.Class
	switch c.Kind {
	case changelog.Fresh, changelog.Busy:
		s := h.streaks.get(h.streaks.id(c))
		if s.isBusy() {
			class.Kind, class.Level = changelog.Busy, s.level()+nameLevel(c.Key)
		} else if c.Kind == changelog.Fresh && h.stillExists(c) {
			class.Kind = changelog.Lasting
		}
	case changelog.Lasting:
		// If a key is written this often, the loss of its change is no reason for a warning.
		if atRisk && h.streaks.get(h.streaks.id(c)).changes >= fewChanges {
			class.Kind = changelog.Busy
		}
	}
	return class
}

// stillExists reports whether the key of a change has existed ever since, or cannot be read.
func (h *History) stillExists(c *changelog.Change) bool {
	if c.After == nil {
		return false
	}
	stored, _, err := h.engine.Record(max(h.engine.Published(), c.Index), c.Key)
	kv, _ := decodeKV(stored)
	return err != nil || (stored != nil && kv.GetCreateIndex() <= c.Index)
}
