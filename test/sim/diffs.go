package sim

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"slices"
)

// diff is a request for the keys with a prefix that differ between two indexes.
type diff struct {
	*call
	prefix   string
	from, to uint64
}

// difference is a key in the response to GET /diff.
type difference struct {
	loggedChange
	Before, After entry
}

func (c *client) diff(prefix string, from, to uint64) {
	target := fmt.Sprintf("/diff?values=true&prefix=%s&from=%d&to=%d", prefix, from, to)
	got := c.run.send(c.anyNode(), request{method: http.MethodGet, target: target})
	add(&c.run.history, &c.run.history.diffs, &diff{got, prefix, from, to})
}

func (c *checker) checkDiff(d *diff) {
	c.checkRefusal(d.call, d.from, c.needOfSpan(d.prefix, d.from, d.to))
	if d.status != http.StatusOK {
		return
	}
	var got struct{ Differences []difference }
	if err := json.Unmarshal(d.body, &got); err != nil {
		c.report(d.call, "decoding the response: %v", err)
		return
	}
	lost := c.lossesOf(d.call)
	want := c.differences(d)
	for i := range min(len(want), len(got.Differences)) {
		shown := got.Differences[i]
		// The engine can have both states, while the history lacks the deletion between them.
		if w := &want[i]; w.Kind == "deleted" && w.Index <= lost.all && shown.Index <= w.Index {
			w.Index, w.Time, w.Author = shown.Index, shown.Time, shown.Author
		}
		c.checkNotDropped(d.call, d.from, shown.Key, shown.Before.ModifyIndex)
		c.checkNotDropped(d.call, d.from, shown.Key, shown.Index)
	}
	if !slices.Equal(got.Differences, want) {
		c.report(d.call, "a diff differs from the model: %s", firstDifference(got.Differences, want))
	}
}

// differences returns the model's response to a diff.
func (t *truth) differences(d *diff) (all []difference) {
	last := map[string]event{}
	for _, v := range t.between(d.from, d.to)[1:] {
		for _, e := range v.events(d.prefix) {
			last[e.entry.Key] = e
		}
	}
	for _, key := range slices.Sorted(maps.Keys(last)) {
		before, after := t.at(d.from).keys[key], t.at(d.to).keys[key]
		if contentOf(before) == contentOf(after) && !expiresEarlier(after, before) {
			continue
		}
		one := difference{logged(last[key].entry, last[key].deleted), entryOf(key, before), entryOf(key, after)}
		switch {
		case before.Modify == 0:
			one.Kind, one.Before = "created", entry{}
		case after.Modify == 0:
			one.After = entry{}
		default:
			one.Kind = "updated"
		}
		all = append(all, one)
	}
	return all
}
