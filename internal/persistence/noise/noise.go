// Package noise tells the repeated writes of programs from the changes that people look for. The
// log hides noise, and a full history removes it first. DESIGN.md has the reasons for the rules.
//
// A write is noise if it changes nothing, or if it is part of a busy run: its author keeps changing
// the key or its folder. But a write that replaces a quiet value is never noise, unless the same
// author wrote that value within the last hour.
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

// Detector finds the noise among the changes of a node. Its memory is bounded, and whatever it
// forgets counts as quiet. Any goroutine may call its methods.
type Detector struct {
	mu sync.RWMutex
	// seed is secret, so that no client can choose a name with the hash of another's.
	seed uint64
	// counting has the runs that are not busy, and busy the others.
	counting recent[tally]
	busy     busyRuns
	// rewritten has the keys whose last write changed nothing.
	rewritten recent[rewrite]
}

// rewrite remembers who has really written a value, because its record names only the last writer.
type rewrite struct {
	index  uint64 // of the record
	origin write
}

// Add counts and judges the next change. It keeps no slices.
func (d *Detector) Add(c Change) Verdict {
	d.mu.Lock()
	defer d.mu.Unlock()
	replaced := d.originOf(c.Key, c.Before)
	if isUnchanged(c.Before, c.After) {
		d.rewritten.put(hash(d.seed, c.Key), rewrite{c.Index, replaced})
		return Verdict{Author: c.After.Author, Noise: true, Unchanged: true}
	}
	own := c.write(replaced)
	v := Verdict{Author: own.author, Settled: own.has(settled)}

	var e evidence
	switch {
	case c.Annotation.GetUndoes() != 0, own.has(settled | explained):
		return v
	case record.IsClusterAuthor(own.author):
		v.Author = replaced.author
		e.replaced = replaced
	default:
		busy := d.count(c.Key, own, c.Annotation.GetMessage())
		if busy == nil {
			e.own = own
		} else if own.has(deletes) && !v.Settled {
			d.markProducer(c.Key, replaced, own.author, busy.From)
		}
		if v.Settled || replaced.author != own.author {
			e.replaced = replaced
		}
	}
	v.Noise = d.isProven(c.Key, e)
	if !v.Noise {
		v.Evidence = e.encode()
	}
	return v
}

// IsNoise reports whether a change with this Verdict.Evidence has turned out to be noise. The first
// changes of a busy run look like any other when they are written.
func (d *Detector) IsNoise(key, stored []byte) bool {
	e, valid := decodeEvidence(stored)
	d.mu.RLock()
	defer d.mu.RUnlock()
	return valid && d.isProven(key, e)
}

// WasBusy reports whether a busy run has written a record. It is for writes that are older than
// the history, and so have no Verdict.
func (d *Detector) WasBusy(key []byte, kv *record.KV) bool {
	d.mu.RLock()
	defer d.mu.RUnlock()
	return d.wroteInBusyRun(key, writeOf(kv))
}

func (d *Detector) isProven(key []byte, e evidence) bool {
	if e.own.index > 0 && !d.isInBusyRun(key, e.own) {
		return false
	}
	return e.replaced.index == 0 || d.wroteInBusyRun(key, e.replaced)
}

// wroteInBusyRun is isInBusyRun for a result of writeOf. It tries the traits that a record omits.
func (d *Detector) wroteInBusyRun(key []byte, w write) bool {
	known := w.traits
	for _, unknown := range []traits{0, explained, settled} {
		w.traits = known | unknown
		if d.isInBusyRun(key, w) {
			return true
		}
	}
	return false
}

// originOf returns the write that gave a record its value; zero for no record.
func (d *Detector) originOf(key []byte, kv *record.KV) write {
	if kv == nil {
		return write{}
	}
	r, found := d.rewritten.get(hash(d.seed, key))
	if found && r.index == kv.ModifyIndex {
		return r.origin
	}
	return writeOf(kv)
}

// isUnchanged reports whether a write leaves a key as it was. It may extend a TTL, or pass a lock
// on. A first lock and a shorter TTL are changes, because they explain why the key later goes.
func isUnchanged(before, after *record.KV) bool {
	if before == nil || after == nil {
		return false
	}
	sameTTL := (before.Deadline == 0) == (after.Deadline == 0) && before.Deadline <= after.Deadline
	sameLock := (before.LockIndex == 0) == (after.LockIndex == 0)
	return sameTTL && sameLock && before.Flags == after.Flags && bytes.Equal(before.Value, after.Value)
}
