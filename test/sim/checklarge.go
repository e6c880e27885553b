package sim

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strings"

	"github.com/neogan74/konsul/fsm/fsmtest"
)

// changeAt returns the name of the large change that has a part with exactly this index; 0 = none.
func (t *truth) changeAt(index uint64) uint64 {
	if t.at(index).index != index {
		return 0
	}
	return t.at(index).change
}

// partsWithKeys returns the parts of a large change up to an index, without the empty ones.
func (t *truth) partsWithKeys(change, upTo uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(t.parts[change]), func(part uint64) bool {
		return part > upTo || len(t.at(part).events("")) == 0
	})
}

// partWith returns the part in which a change has written a key.
func (t *truth) partWith(change uint64, key string) uint64 {
	for _, part := range slices.Backward(t.parts[change]) {
		if t.at(part).keys[key] != t.at(part - 1).keys[key] {
			return part
		}
	}
	return change
}

// isUnfinished reports whether a change is large, and lacks its last part at an index.
func (t *truth) isUnfinished(change, index uint64) bool {
	isLast := func(part uint64) bool { return part <= index && !t.at(part).more }
	return t.parts[change] != nil && !slices.ContainsFunc(t.parts[change], isLast)
}

// isLarge reports whether the request may need several parts.
func (p *plan) isLarge() bool { return strings.HasPrefix(p.prefix, largeFolders) || p.partOf != nil }

// isOriginal reports whether the request moves a key away.
func (p *plan) isOriginal(key string) bool { return p.move && strings.HasPrefix(key, p.source) }

// planCopy takes the items of a copy from the compared state, and checks that it has some exactly
// if the node finds its source.
func (c *checker) planCopy(p *plan) {
	p.items, p.flags, p.partner = map[string]string{}, map[string]uint64{}, map[string]string{}
	for key, kv := range p.old {
		if name, ok := strings.CutPrefix(key, p.source); ok {
			name = p.prefix + copyFolder + name
			p.items[name], p.flags[name] = kv.Value, kv.Flags
			if p.move {
				p.partner[name], p.partner[key] = key, name
			}
		}
	}
	if isMissing := p.status == http.StatusNotFound; (isMissing || p.hasReport()) && isMissing != (len(p.items) == 0) {
		c.report(p.call, "a copy is wrong about whether its source has keys")
	}
}

// mayMissLink reports whether the node may take the part that an undo names for a whole change.
func (p *plan) mayMissLink() bool { return p.partOf != nil && p.from <= p.lost.all }

// undoOfParts turns the plan for one index into that for its whole change, which may still grow.
// It returns the plan with the parts that the node has seen, and the last of them. Without a report
// these are the parts that it must have seen, and later has a plan for each further part.
func (p *plan) undoOfParts(end uint64) (seen *plan, last uint64, later []*plan) {
	change := p.changeAt(p.from)
	last = slices.Max(append(p.partsWithKeys(change, p.begin), change))
	for _, part := range p.partsWithKeys(change, math.MaxUint64) {
		if !p.hasReport() && part > last {
			later = append(later, p.upToPart(change, part))
		}
	}
	claimed := p.response.From
	mayLackParts := change <= p.lost.upTo(needOfPrefix(largeFolders))
	if p.hasReport() && p.changeAt(claimed) == change && claimed <= end && (claimed > last || mayLackParts) {
		last = claimed
	}
	return p.upToPart(change, last), last, later
}

// upToPart returns the plan that undoes the parts of a change up to last.
func (p plan) upToPart(change, last uint64) *plan {
	p.rewrite = new(*p.rewrite)
	p.to, p.begin = change-1, max(p.begin, last)
	p.old, p.target, p.partOf = map[string]fsmtest.KV{}, map[string]fsmtest.KV{}, map[string]uint64{}
	for _, part := range p.partsWithKeys(change, last) {
		for _, e := range p.at(part).events("") {
			key := e.entry.Key
			p.old[key], p.target[key], p.partOf[key] = p.at(part).keys[key], p.at(part - 1).keys[key], part
		}
	}
	return &p
}

// isOwnChange reports whether an index begins a large change that the request can have written.
func (p *plan) isOwnChange(change uint64) bool {
	if p.changeAt(change) != change || change <= p.from || p.at(change).undoes != p.undoes() {
		return false
	}
	return !slices.ContainsFunc(p.at(change).events(""), func(e event) bool {
		key := e.entry.Key
		return !p.selects(key) || contentOf(p.at(change).keys[key]) != p.wanted(key, p.old[key])
	})
}

// checkInterruption checks the change that an error names as unfinished.
func (c *checker) checkInterruption(p *plan) {
	change := p.failure.Index
	mayHaveGrown := p.partOf != nil && c.isUnfinished(p.undoes(), p.begin)
	if change != nil && !p.isOwnChange(*change) && !mayHaveGrown {
		c.report(p.call, "an error names index %d, which begins no change of this request", *change)
	}
}

// checkChangeOf checks that a response names one change, with all writes of the request.
func (c *checker) checkChangeOf(p *plan, end uint64) {
	r := p.response
	hasLinks := p.lost.upTo(needOfPrefix(largeFolders)) < cmp.Or(p.to, p.from)
	if p.isUndo && hasLinks && r.Unfinished != c.isUnfinished(p.undoes(), p.begin) &&
		r.Unfinished != c.isUnfinished(p.undoes(), end) {
		c.report(p.call, "an undo is wrong about whether its change is unfinished")
	}
	if p.dryRun || r.written() == 0 || (p.isLarge() && !hasLinks && p.entry() == 0) {
		return
	}
	change := cmp.Or(c.changeAt(r.LastIndex), r.LastIndex)
	switch {
	case !slices.Equal(r.Indexes, []uint64{change}) || r.FirstIndex != change:
		c.report(p.call, "a rewrite does not name its change, which is %d", change)
	case p.keys != nil: // it may find its key in the unfinished undo of all keys
	case c.isUnfinished(change, end):
		c.report(p.call, "a rewrite has succeeded, and has left change %d unfinished", change)
	case hasLinks && p.entry() != 0:
		for earlier := range c.parts {
			if r.From < earlier && earlier < change && p.mustContinue(earlier, change) {
				c.report(p.call, "a retry has begun change %d, and has not continued change %d", change, earlier)
			}
		}
	}
}

// mustContinue reports whether an entry that the request writes at an index belongs to an earlier
// change: that is unfinished, and its keys are unchanged since.
func (p *plan) mustContinue(change, index uint64) bool {
	if !p.isOwnChange(change) || !p.isUnfinished(change, index) || p.at(change).author != p.at(index).author {
		return false
	}
	return !slices.ContainsFunc(p.between(change+1, index-1), func(v version) bool {
		return v.change != change && slices.ContainsFunc(v.events(largeFolders), func(e event) bool {
			return p.selects(e.entry.Key)
		})
	})
}

// logRow is a change in a grouped log.
type logRow struct {
	name, newestPart uint64
	keys             int
	unfinished       bool
}

// rows returns the changes of a page. Only adjacent entries form one.
func (p logPage) rows() (rows []logRow) {
	for _, e := range p.Changes {
		name := cmp.Or(e.Change, e.Index)
		if len(rows) == 0 || rows[len(rows)-1].name != name || rows[len(rows)-1].unfinished != e.Unfinished {
			rows = append(rows, logRow{name: name, newestPart: e.Index, unfinished: e.Unfinished})
		}
		rows[len(rows)-1].keys += 1 + e.Omitted
	}
	return rows
}

// logRows returns the grouped log of a prefix above one index and up to another.
func (t *truth) logRows(prefix string, since, index uint64) (rows []logRow) {
	for _, v := range slices.Backward(t.between(since, index)[1:]) {
		name, keys := cmp.Or(v.change, v.index), len(v.events(prefix))
		i := slices.IndexFunc(rows, func(row logRow) bool { return row.name == name })
		if i >= 0 {
			rows[i].keys += keys
		} else if keys > 0 {
			rows = append(rows, logRow{name, v.index, keys, t.isUnfinished(name, index)})
		}
	}
	return rows
}

// checkLargeLog checks that each change is one row of the log, however the pages divide its parts.
func (c *checker) checkLargeLog(l *largeLog) {
	mayLackChanges := func(p logPage) bool { return c.lossesOf(p.call).upTo(needOfPrefix(l.folder)) > l.since }
	if len(l.pages) == 0 || slices.ContainsFunc(l.pages, mayLackChanges) {
		return
	}
	first := l.pages[0].call
	c.checkFresh(first, 0)
	got, want := l.rows(), c.logRows(l.folder, l.since, first.index)
	if !slices.Equal(got, want) {
		c.report(first, "a grouped log differs from the model at index %d: %s", first.index, firstDifference(got, want))
		return
	}
	if l.newest.name == 0 || l.change.status != http.StatusOK || mayLackChanges(l.change) {
		return
	}
	parts := []uint64{l.newest.name}
	if c.parts[l.newest.name] != nil {
		parts = c.partsWithKeys(l.newest.name, first.index)
	}
	if !slices.Equal(l.change.rows(), []logRow{l.newest}) || !slices.Equal(l.change.Parts, parts) {
		c.report(l.change.call, "the log of one change differs from the model, which has %+v with the parts %v",
			l.newest, parts)
	}
}
