package sim

import (
	"cmp"
	"encoding/json"
	"iter"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// wallTime is a time in a response, in microseconds since 1970. Unlike a time.Time, it can be
// compared with ==.
type wallTime int64

// UnmarshalJSON implements json.Unmarshaler.
func (w *wallTime) UnmarshalJSON(text []byte) error {
	var t time.Time
	err := json.Unmarshal(text, &t)
	*w = wallTime(record.WallMicros(t))
	return err
}

// MarshalJSON implements json.Marshaler.
func (w wallTime) MarshalJSON() ([]byte, error) { return json.Marshal(time.UnixMicro(int64(w))) }

// checkTime checks the index that a linearizable read has selected by a time. The nodes' wall
// clocks differ, so times go back when the leader changes.
func (c *checker) checkTime(r *read) {
	limit := record.WallMicros(r.atTime)
	seen := c.seenBefore(r.sent).index
	lost := c.lossesOf(r.call)
	for _, v := range c.versions[c.after(r.index):c.after(max(seen, r.index))] {
		if v.changesData() && v.wall <= limit && !r.mayMiss(&v, lost) {
			c.report(r.call, "a time selects index %d, and misses the earlier change at index %d", r.index, v.index)
			return
		}
	}
	// The last change may have a later time only if the clock went back after it.
	for _, v := range slices.Backward(c.versions[:c.after(r.index)]) {
		if !v.changesData() {
			continue
		}
		wentBack := slices.ContainsFunc(c.log, func(e logEntry) bool {
			return e.index > v.index && e.index <= r.index && e.Wall <= limit
		})
		if v.wall > limit && !wentBack {
			c.report(r.call, "a time selects index %d, which has the later change at index %d", r.index, v.index)
		}
		return
	}
}

// mayMiss reports whether a time may select an index before a version of that time. That happens
// where annotations are missing, and must not change what the read returns.
func (r *read) mayMiss(v *version, lost losses) bool {
	if v.restored || v.index > max(lost.all, lost.busy) {
		return false
	}
	return !slices.ContainsFunc(v.events(r.key), func(e event) bool {
		if r.changes {
			return v.index > lost.upTo(needOfChange(e.entry.Key))
		}
		return r.list || e.entry.Key == r.key
	})
}

func (v *version) changesData() bool { return len(v.changes) > 0 || v.restored }

// loggedChange is a change in the response to GET /changes.
type loggedChange struct {
	Index   uint64
	Key     string
	Kind    string
	Time    wallTime
	Author  string
	Message string
	Undoes  uint64
	// Change and Independent are only in the log, not in diffs or the results of rewrites.
	Change      uint64
	Independent bool
}

// changesLimit is the size of a page of changes.
const changesLimit = 30

// checkChanges checks the first page of the changes of a prefix. Up to its oldest index, the page
// may lack the changes for whose loss the node has a cause.
func (c *checker) checkChanges(r *read) {
	var got struct {
		Changes []loggedChange
		Oldest  uint64 `json:"oldest_index"`
	}
	if err := json.Unmarshal(r.body, &got); err != nil {
		c.report(r.call, "decoding the response: %v", err)
		return
	}
	c.checkLogEvents(r)
	lost := c.lossesOf(r.call)
	start := c.historyStart(r.index)
	if got.Oldest < start || got.Oldest > lost.upTo(needOfPrefix(r.key)) {
		c.report(r.call, "a list of changes has the oldest index %d without a cause", got.Oldest)
	}
	var want []loggedChange
	for change := range c.changesUpTo(r.index, r.key) {
		var next loggedChange
		if len(want) < len(got.Changes) {
			next = got.Changes[len(want)]
		}
		isShown := next.Index == change.Index && next.Key == change.Key
		// A write from before the start is known only from the key's next change.
		mayBeLost := max(change.Index, start+1) <= lost.upTo(needOfChange(change.Key))
		switch {
		case change.Index > got.Oldest:
			want = append(want, change)
		case isShown || !mayBeLost:
			want = append(want, lost.expected(change, next))
		}
		if isShown && !r.stale {
			c.checkNotDropped(r.call, r.index, change.Key, change.Index)
		}
		if len(want) == changesLimit {
			break
		}
	}
	if !slices.Equal(got.Changes, want) {
		c.report(r.call, "a list of changes differs from the model at index %d: %s",
			r.index, firstDifference(got.Changes, want))
	}
}

// changesUpTo yields the log of a node that has lost nothing, the newest change first. Before the
// start of the history, it has the last write of each key.
func (t *truth) changesUpTo(index uint64, prefix string) iter.Seq[loggedChange] {
	return func(yield func(loggedChange) bool) {
		versions := t.between(t.historyStart(index), index)
		for _, v := range slices.Backward(versions[1:]) {
			for _, e := range v.events(prefix) {
				change := logged(e.entry, e.deleted)
				change.Message = v.message
				change.Undoes = v.undoes
				change.Change = v.change
				change.Independent = v.independent
				if !yield(change) {
					return
				}
			}
		}
		entries := versions[0].list(prefix)
		slices.SortStableFunc(entries, func(a, b entry) int { return cmp.Compare(b.ModifyIndex, a.ModifyIndex) })
		for _, e := range entries {
			if !yield(logged(e, false)) {
				return
			}
		}
	}
}

func logged(e entry, deleted bool) loggedChange {
	change := loggedChange{Index: e.ModifyIndex, Key: e.Key, Kind: "updated", Time: e.Time, Author: e.Author}
	switch {
	case deleted:
		change.Kind = "deleted"
	case e.CreateIndex == e.ModifyIndex:
		change.Kind = "created"
	}
	return change
}
