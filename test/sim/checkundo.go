package sim

import (
	"maps"
	"net/http"
	"slices"
)

// checkUndo checks that an undo has a cause for each refusal, and for being incomplete.
func (c *checker) checkUndo(p *plan) {
	switch {
	case p.failure.Code == "compacted":
		// An undo has no prefix, so its oldest index may be that of all keys.
		c.checkOldest(p.call, p.to, p.undoLostUpTo(), p.lost.upTo(need{}))
	case p.status == http.StatusBadRequest:
		mayLackAnnotation := p.keys == nil && p.from <= p.lost.all
		if !p.lacksKeys() && !mayLackAnnotation {
			c.report(p.call, "an undo is refused without a cause")
		}
	case p.hasReport() && p.lacksKeys():
		c.report(p.call, "an undo without keys accepts independent writes")
	case p.status == http.StatusNotFound && p.hasChange() && !p.mayMissLink():
		c.report(p.call, "an undo does not find its change")
	case p.hasReport() && !p.hasChange():
		c.report(p.call, "an undo finds a change that does not exist")
	case p.response.Incomplete && (!p.partial || p.keys != nil || p.to >= p.undoLostUpTo()):
		c.report(p.call, "an undo is incomplete without a cause")
	}
}

// lacksKeys reports whether the request is an undo of independent writes that names no keys.
func (p *plan) lacksKeys() bool {
	return p.isUndo && p.keys == nil && p.at(p.from).independent
}

// undoes returns the index that the entry of a rewrite must name as undone; 0 = none.
func (r *rewrite) undoes() uint64 {
	if r.isUndo {
		return r.to + 1
	}
	return 0
}

// undoneKeys returns the named keys of an undo, or else all keys of its change.
func (p *plan) undoneKeys() (keys []string) {
	if p.keys == nil && p.partOf != nil {
		return slices.Collect(maps.Keys(p.partOf))
	}
	v := p.at(p.from)
	if p.keys != nil || v.index != p.from {
		return p.keys
	}
	for _, e := range v.events("") {
		keys = append(keys, e.entry.Key)
	}
	return keys
}

// hasChange reports whether the index of an undo has changed keys, including all named ones.
func (p *plan) hasChange() bool {
	keys := p.undoneKeys()
	return len(keys) > 0 && !slices.ContainsFunc(keys, p.isUntouched)
}

// undoLostUpTo returns the index up to which the node may lack a change that an undo needs.
func (p *plan) undoLostUpTo() (index uint64) {
	keys := p.undoneKeys()
	if len(keys) == 0 { // only a whole history shows that an entry has changed nothing
		return p.lost.upTo(need{})
	}
	for _, key := range keys {
		index = max(index, p.lost.upTo(needOfChange(key)))
	}
	return index
}
