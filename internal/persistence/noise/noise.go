// Package noise tells the repeated writes of programs from the changes that people look for. The
// log hides noise, and a full history removes it first. "Noise" in
// internal/persistence/history/DESIGN.md has the reasons for the rules.
//
// A write is noise if it changes nothing, or if it is part of a busy streak: its author keeps
// changing the key or its folder. But a write that replaces a quiet value is never noise, unless
// the same author wrote that value within the last hour.
package noise

import (
	"bytes"
	"sync"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// Change is the effect of one entry on a user's key.
type Change struct {
	Index uint64
	Key   []byte
	// Before and After are nil if the key is absent.
	Before, After *record.KV
	// Annotation is that of the entry.
	Annotation *record.Annotation
	// DeletedPrefix is the prefix of Key that the entry has deleted; nil = none.
	DeletedPrefix []byte
}

// Verdict is the result of Detector.Add.
type Verdict struct {
	// Author is whom the change counts for. An expiry counts for the key's last writer.
	Author string
	Noise  bool
	// Unchanged is set for noise that leaves the key as it was.
	Unchanged bool
	// Settled is set if the change replaces a value that is at least an hour old.
	Settled bool
	// Evidence is set if later changes may show that this one is noise. See Detector.IsNoise.
	Evidence []byte
}

// Detector finds the noise among the changes of a node. Its memory is bounded, and a streak that it
// forgets counts as quiet. Any goroutine may call its methods.
type Detector struct {
	mu sync.RWMutex
	// seed is secret, so that no client can choose a name with the hash of another's.
	seed uint64
	// counting has the streaks that are not busy, and busy the others.
	counting recent[tally]
	busy     busyStreaks
	// rewritten has the keys whose last write changed nothing. Those whose value has another author
	// are in adopted, so that no token can push them out with its own keys.
	rewritten, adopted recent[unchangedWrite]
	// start is the last index before the detector was loaded.
	start uint64
}

// unchangedWrite remembers who has really written a value. Its record names only the last writer.
type unchangedWrite struct {
	index  uint64 // of the record
	origin write
}

// Add counts and judges the next change. It keeps no slices.
func (d *Detector) Add(c Change) Verdict {
	d.mu.Lock()
	defer d.mu.Unlock()
	replaced := d.originOf(c.Key, c.Before)
	if isUnchanged(c.Before, c.After, replaced.author) {
		table := &d.rewritten
		if replaced.author != c.After.Author {
			table = &d.adopted
		}
		table.put(hash(d.seed, c.Key), unchangedWrite{c.Index, replaced})
		return Verdict{Author: c.After.Author, Noise: true, Unchanged: true}
	}
	own := c.write(replaced)
	v := Verdict{Author: own.author, Settled: own.has(settled)}

	var e evidence
	switch {
	case c.Annotation.GetUndoes() != 0, own.has(settled | hasMessage):
		return v
	case record.IsClusterAuthor(own.author):
		v.Author = replaced.author
		e.replaced = replaced
	default:
		d.count(c.Key, own, replaced, c.Annotation.GetMessage())
		if own.has(deletes) && !v.Settled {
			d.countDeletion(c.Key, replaced, own)
		}
		if d.endsLastingValue(c.Key, own, replaced) {
			return v
		}
		e.own = own
		// A record from before the start may name an author who has only written it again.
		if v.Settled || replaced.author != own.author || replaced.index <= d.start {
			e.replaced = replaced
		}
	}
	v.Noise = d.isProven(c.Key, e)
	if !v.Noise {
		v.Evidence = e.encode()
	}
	return v
}

// endsLastingValue reports whether a write replaces a value that has lasted for over a day. Such a
// value matters even if noise has written it, unless it is an item of a queue that is still in use.
func (d *Detector) endsLastingValue(key []byte, own, replaced write) bool {
	if !own.has(settled) || between(replaced.time, own.time) < daily {
		return false
	}
	return !own.has(deletes) || !d.isStillBusy(key, replaced, own.time)
}

// IsNoise reports whether a change with this Verdict.Evidence has turned out to be noise. The first
// changes of a busy streak look like any other when they are written.
func (d *Detector) IsNoise(key, stored []byte) bool {
	e, valid := decodeEvidence(stored)
	d.mu.RLock()
	defer d.mu.RUnlock()
	return valid && d.isProven(key, e)
}

// WasBusy reports whether a busy streak has written a record. It is for writes that are older than
// the history, and so have no Verdict.
func (d *Detector) WasBusy(key []byte, kv *record.KV) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.scopeOfRecord(key, writeOf(kv)) != 0
}

func (d *Detector) isProven(key []byte, e evidence) bool {
	own := busyFolder // an expiry needs no streak of its own
	if e.own.index > 0 {
		own = d.scopeOf(key, e.own)
	}
	if own == 0 || e.replaced.index == 0 {
		return own != 0
	}
	replaced := d.scopeOfRecord(key, e.replaced)
	if own == busyKey {
		// A loop that imports settings makes their folder busy. Writing one of them often must not
		// be enough to hide the end of its value.
		return replaced&busyKey != 0
	}
	return replaced != 0
}

// originOf returns the write that gave a record its value; zero for no record.
func (d *Detector) originOf(key []byte, kv *record.KV) write {
	if kv == nil {
		return write{}
	}
	id := hash(d.seed, key)
	for _, table := range []*recent[unchangedWrite]{&d.rewritten, &d.adopted} {
		last, found := table.get(id)
		if found && last.index == kv.ModifyIndex {
			return last.origin
		}
	}
	return writeOf(kv)
}

// isUnchanged reports whether a write leaves a key as it was. It may extend a TTL or release a
// lock, and the value's author may take the lock again. Any other acquisition and a shorter TTL are
// changes, because they explain why the key later goes.
func isUnchanged(before, after *record.KV, author string) bool {
	if before == nil || after == nil {
		return false
	}
	sameTTL := (before.Deadline == 0) == (after.Deadline == 0) && before.Deadline <= after.Deadline
	sameLock := before.LockIndex == after.LockIndex || (before.LockIndex != 0 && after.Author == author)
	return sameTTL && sameLock && before.Flags == after.Flags && bytes.Equal(before.Value, after.Value)
}
