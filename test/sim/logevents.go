package sim

import (
	"encoding/json"
	"slices"
	"strconv"
	"strings"
)

// loggedEvent is a restore or a drop of the history in the response to GET /changes.
type loggedEvent struct {
	Index  uint64
	Kind   string
	Time   wallTime
	Author string
	Prefix string
}

// addLogEvent records the event of an entry. A run has too few events to reach their limit.
func (t *truth) addLogEvent(e logEntry, kind string, index uint64, prefix []byte) {
	t.logEvents = append(t.logEvents, loggedEvent{
		Index: index, Kind: kind, Time: wallTime(e.Wall), Author: e.author, Prefix: string(prefix),
	})
}

// checkLogEvents checks that the first page of the changes of a prefix has exactly the events among
// its indexes, however much history the node has lost.
func (c *checker) checkLogEvents(r *read) {
	var got struct {
		Events []loggedEvent
		Next   string
	}
	if err := json.Unmarshal(r.body, &got); err != nil {
		c.report(r.call, "decoding the response: %v", err)
		return
	}
	number, _, _ := strings.Cut(got.Next, ".")
	lowest, _ := strconv.ParseUint(number, 10, 64) // 0 on the last page
	var want []loggedEvent
	for _, e := range slices.Backward(c.logEvents) {
		overlaps := strings.HasPrefix(e.Prefix, r.key) || strings.HasPrefix(r.key, e.Prefix)
		if overlaps && lowest <= e.Index && e.Index <= r.index {
			want = append(want, e)
		}
	}
	if !slices.Equal(got.Events, want) {
		c.report(r.call, "the events of a list of changes differ from the model at index %d: %s",
			r.index, firstDifference(got.Events, want))
	}
}
