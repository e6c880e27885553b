package sim

import (
	"maps"
	"math"
	"net/http"
	"slices"
	"strings"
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

// prefixDrop is an entry that drops the history of a prefix.
type prefixDrop struct {
	prefix string
	index  uint64
}

// prefixDrops are in the order of their indexes.
type prefixDrops []prefixDrop

// between returns the drops above one index and up to another.
func (all prefixDrops) between(after, upTo uint64) prefixDrops {
	return slices.DeleteFunc(slices.Clone(all), func(d prefixDrop) bool { return d.index <= after || d.index > upTo })
}

// last returns the index of the last drop that concerns keys with a prefix; 0 = none.
func (all prefixDrops) last(prefix string) uint64 {
	for _, d := range slices.Backward(all) {
		if strings.HasPrefix(prefix, d.prefix) || strings.HasPrefix(d.prefix, prefix) {
			return d.index
		}
	}
	return 0
}

// need says which changes a request needs.
type need struct {
	prefix string
	// quiet is set if those of settings are enough.
	quiet bool
}

func needOfPrefix(prefix string) need { return need{prefix, prefix == quietFolder} }
func needOfChange(key string) need    { return need{key, isSetting(key)} }

// needOfSpan returns the need of a diff. That of one entry needs only its changes.
func (t *truth) needOfSpan(prefix string, earlier, later uint64) need {
	v := t.at(later)
	if later == earlier+1 && v.index == later && len(v.changes) == 1 && isSetting(v.changes[0].Key) {
		return need{prefix, true}
	}
	return needOfPrefix(prefix)
}

func (t *truth) needOfRead(r *read) need {
	if r.list {
		return need{r.key, r.changes || r.key == quietFolder} // a log shows whatever remains
	}
	// An omission may cover too much. Only its creation then proves that a key was absent.
	_, exists := t.at(r.at + 1).keys[r.key]
	return need{r.key, exists && isSetting(r.key)}
}

// losses says which changes a node has a cause to lack during a request.
type losses struct {
	// Any change may be missing up to all, and one that is not quiet up to busy.
	all, busy uint64
	drops     prefixDrops
}

func (c *checker) lossesOf(call *call) losses {
	h := c.history
	reached := call.index
	if oldest := call.failure.OldestIndex; oldest != nil {
		reached = *oldest
	}
	end := h.lastIndexDuring(call)
	l := losses{drops: c.drops.between(0, end)}
	l.all = min(end, max(c.historyStart(end), c.appliers.unbrokenFrom(call.node, reached)))
	if h.limits.canLoseSettings() || slices.Contains(h.damaged, call.node) {
		l.all = end
	}
	if h.limits.Bytes > 0 {
		l.busy = end
	}
	return l
}

// upTo returns the index up to which the needed changes may be missing.
func (l losses) upTo(n need) uint64 {
	index := max(l.all, l.drops.last(n.prefix))
	if n.quiet {
		return index
	}
	// To hide their names, a file widens the omissions below a dropped prefix to all of it.
	for _, d := range l.drops {
		if strings.HasPrefix(n.prefix, d.prefix) {
			index = max(index, l.drops.last(d.prefix))
		}
	}
	return max(index, l.busy)
}

// expected returns the change that a response must show. Beside a gap it may lack what only the
// annotation has. Thinning and dropped prefixes are no cause for that.
func (l losses) expected(want, got loggedChange) loggedChange {
	if want.Index <= l.all && got == want.withoutAnnotation() {
		return got
	}
	return want
}

func (c loggedChange) withoutAnnotation() loggedChange {
	c.Message, c.Undoes = "", 0
	c.Change, c.Independent = 0, false
	if c.Kind == "deleted" {
		c.Time, c.Author = 0, ""
	}
	return c
}

// checkPast checks that a node refuses the past before a restore or a drop, and that it has a cause
// whenever it refuses a later index.
func (c *checker) checkPast(h *history) {
	for _, s := range h.streams {
		c.checkRefusal(s.call, s.from, needOfPrefix(s.prefix))
	}
	for _, d := range h.diffs {
		c.checkDiff(d)
	}
	for _, r := range h.reads {
		if r.at != 0 {
			c.checkRefusal(r.call, r.at, c.needOfRead(r))
		}
		start := c.historyStart(c.seenBefore(r.sent).index)
		if r.isPast() && r.isServed() && r.index < start {
			c.report(r.call, "a read returns a state before the restore or the drop at index %d", start)
		}
	}
}

// checkRefusal checks the error compacted of a request that needs the changes after an index.
func (c *checker) checkRefusal(call *call, index uint64, n need) {
	if call.failure.Code != "compacted" {
		return
	}
	lost := c.lossesOf(call)
	// Before the whole history, the error has the oldest index that works for all keys.
	highest := lost.upTo(needOfPrefix(n.prefix))
	if index < lost.all {
		highest = lost.upTo(need{})
	}
	c.checkOldest(call, index, lost.upTo(n), highest)
}

// checkOldest checks the refusal of an index. The needed changes may be missing up to lost, and the
// error may name an oldest index up to highest.
func (c *checker) checkOldest(call *call, index, lost, highest uint64) {
	oldest := call.failure.OldestIndex
	switch {
	case oldest == nil || index >= lost:
		c.report(call, "a node has lost the history of index %d without a cause", index)
	case *oldest <= index || *oldest > highest:
		c.report(call, "a refusal names the oldest index %d, which must be above %d and at most %d",
			*oldest, index, highest)
	}
}

// checkNotDropped checks that a linearizable read of the state at an index may show the change of a
// key. Of a dropped prefix, only the records remain that existed at the drop.
func (c *checker) checkNotDropped(read *call, at uint64, key string, changed uint64) {
	for _, d := range c.drops.between(max(changed, c.historyStart(at)), c.seenBefore(read.sent).index) {
		if changed != 0 && strings.HasPrefix(key, d.prefix) && c.at(d.index).keys[key].Modify != changed {
			c.report(read, "a read shows the change of %s at index %d, which index %d has dropped",
				key, changed, d.index)
		}
	}
}

func (r *read) isPast() bool   { return r.at != 0 || !r.atTime.IsZero() }
func (r *read) isServed() bool { return r.status == http.StatusOK || r.failure.Code == "key_not_found" }
