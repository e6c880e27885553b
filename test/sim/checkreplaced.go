package sim

import (
	"cmp"
	"slices"
)

// namedPerAuthor is how many keys the response to a rewrite names for each replaced author.
const namedPerAuthor = 100

// checkNamedKeys checks that the response to a rewrite names its written or withheld keys.
func (c *checker) checkNamedKeys(p *plan, fields keyFields, end uint64) {
	r := p.response
	named := map[string]bool{}
	for _, got := range r.Keys {
		kind := p.kindOfWrite(got.Key)
		isCounted := fields[got.Key][kind] || fields[got.Key][keyWithheld]
		if !isCounted || named[got.Key] || got.Kind != string(kind) {
			c.report(p.call, "a rewrite wrongly names %s as %s", got.Key, got.Kind)
			return
		}
		named[got.Key] = true
		if !p.isOriginal(got.Key) { // its value lives on, so a move replaces no write
			c.checkReplaced(p, got, end)
		}
	}
	counted := int(r.written() + r.Withheld)
	if len(named) > counted || len(named) < min(counted, namedPerAuthor) {
		c.report(p.call, "a rewrite names %d of its %d keys", len(named), counted)
	}
}

// checkReplaced checks that a named key has its last change in a state that the node can have read,
// up to the index end. Where the key has another content or a TTL, the compared state counts.
func (c *checker) checkReplaced(p *plan, got loggedChange, end uint64) {
	c.checkNotDropped(p.call, max(p.response.From, got.Index), got.Key, c.partWith(got.Index, got.Key))
	var possible []loggedChange
	for _, v := range c.between(p.begin, end) {
		state := v.index
		if now := v.keys[got.Key]; contentOf(now) != contentOf(p.old[got.Key]) || now.Deadline != 0 {
			state = cmp.Or(p.partOf[got.Key], p.response.From)
		}
		want := c.lastChange(state, got.Key)
		bare := want.withoutAnnotation()
		want.Index = cmp.Or(want.Change, want.Index)
		want.Change, want.Independent = 0, false
		possible = append(possible, want)
		got.Kind = want.Kind // the response has the kind of the new write
		mayBeLost := want.Index <= p.lost.upTo(needOfChange(got.Key))
		lacksDeletion := want.Kind == "deleted" && got.Index < bare.Index
		if got == want || (mayBeLost && (lacksDeletion || got == bare)) {
			return
		}
	}
	c.report(p.call, "a rewrite names the replaced write %+v, and the model one of %+v", got, slices.Compact(possible))
}

// lastChange returns the last change of a key up to an index. Its index is 0 if there is none.
func (t *truth) lastChange(index uint64, key string) loggedChange {
	for change := range t.changesUpTo(index, key) {
		if change.Key == key {
			return change
		}
	}
	return loggedChange{Key: key}
}
