package sim

import (
	"cmp"
	"encoding/json"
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
	for _, v := range c.versions[c.after(r.index):c.after(max(seen, r.index))] {
		if v.changesData() && v.wall <= limit {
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

func (v *version) changesData() bool { return len(v.changes) > 0 || v.restored }

// loggedChange is a change in the response to GET /changes.
type loggedChange struct {
	Index   uint64
	Key     string
	Kind    string
	Time    wallTime
	Author  string
	Message string
}

// changesLimit is the size of a page of changes.
const changesLimit = 30

// checkChanges checks the first page of the changes of a prefix.
func (c *checker) checkChanges(r *read) {
	var got struct {
		Changes []loggedChange
		Oldest  uint64 `json:"oldest_index"`
	}
	if err := json.Unmarshal(r.body, &got); err != nil {
		c.report(r.call, "decoding the response: %v", err)
		return
	}
	// Before the node's history, the list has the last write of each key.
	var want []loggedChange
	for _, e := range c.at(got.Oldest).list(r.key) {
		want = append(want, logged(e, false))
	}
	for _, v := range c.versions[c.after(got.Oldest):c.after(r.index)] {
		for _, e := range v.events(r.key) {
			want = append(want, logged(e.entry, e.deleted))
		}
	}
	slices.SortStableFunc(want, func(a, b loggedChange) int { return cmp.Compare(b.Index, a.Index) })
	want = want[:min(len(want), changesLimit)]
	for i, change := range want {
		if change.Index >= got.Oldest { // a message lasts as long as the history
			want[i].Message = c.at(change.Index).message
		}
	}
	if !slices.Equal(got.Changes, want) {
		c.report(r.call, "a list of changes differs from the model at index %d: %s", r.index, firstDifference(got.Changes, want))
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
