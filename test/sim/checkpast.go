package sim

import (
	"maps"
	"math"
	"net/http"
	"slices"
)

// historyStart returns the index of the last restore or drop up to an index; 0 = none.
func (t *truth) historyStart(upTo uint64) uint64 {
	for _, start := range slices.Backward(t.starts) {
		if start <= upTo {
			return start
		}
	}
	return 0
}

// appliers says which nodes have applied each entry.
type appliers struct {
	indexes []uint64 // in order
	nodes   map[uint64][]string
}

func appliersOf(journal []Applied) appliers {
	nodes := map[uint64][]string{}
	for _, e := range journal {
		nodes[e.Index] = append(nodes[e.Index], e.Node)
	}
	return appliers{slices.Sorted(maps.Keys(nodes)), nodes}
}

// unbrokenFrom returns the index from which a node has skipped no entry by a snapshot, so that it
// has recorded all changes itself. The node is known to have reached the index reached.
func (a appliers) unbrokenFrom(node string, reached uint64) uint64 {
	from := uint64(math.MaxUint64)
	for _, index := range slices.Backward(a.indexes) {
		if slices.Contains(a.nodes[index], node) {
			from = index
		} else if from != math.MaxUint64 || index <= reached {
			return from
		}
	}
	return 0
}

// checkPast checks that a node refuses the past before a restore or a drop, and that it has a cause
// whenever it refuses a later index.
func (c *checker) checkPast(journal []Applied, h *history) {
	applied := appliersOf(journal)
	checkRefusal := func(call *call, index uint64) {
		if call.failure.Code != "compacted" || h.limits.canTrim() || slices.Contains(h.damaged, call.node) {
			return
		}
		oldest := call.failure.OldestIndex
		if oldest == nil || index >= max(c.historyStart(*oldest), applied.unbrokenFrom(call.node, *oldest)) {
			c.report(call, "a node has lost the history of index %d without a cause", index)
		}
	}
	for _, s := range h.streams {
		checkRefusal(s.call, s.from)
	}
	for _, r := range h.reads {
		if r.at != 0 {
			checkRefusal(r.call, r.at)
		}
		start := c.historyStart(c.seenBefore(r.sent).index)
		if r.isPast() && r.isServed() && r.index < start {
			c.report(r.call, "a read returns a state before the restore or the drop at index %d", start)
		}
	}
}

func (r *read) isPast() bool   { return r.at != 0 || !r.atTime.IsZero() }
func (r *read) isServed() bool { return r.status == http.StatusOK || r.failure.Code == "key_not_found" }
