package sim

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
)

// content is what a rewrite compares of a key.
type content struct {
	exists, expires bool
	value           string
	flags           uint64
}

func contentOf(kv fsmtest.KV) content {
	return content{exists: kv.Modify != 0, expires: kv.Deadline != 0, value: kv.Value, flags: kv.Flags}
}

// expiresEarlier reports whether both versions expire, and stored does so clearly before wanted.
func expiresEarlier(stored, wanted fsmtest.KV) bool {
	return stored.Deadline != 0 && time.Duration(wanted.Deadline-stored.Deadline) > 3*time.Second
}

// decision is what a rewrite does with a key. If a field of the response counts the key, the
// decision has its name.
type decision string

const (
	keyWritable  decision = "writable" // differs at from, and has not changed since
	keyDone      decision = "done"     // differs at from, and is as wanted now
	keyLocked    decision = "locked"   // differs at from, where a session holds it
	keyIgnored   decision = "ignored"  // is missing at from, and needs no write
	keyUnchanged decision = "unchanged"
	keyExtra     decision = "extra"
	keySkipped   decision = "skipped"
	keyConflict  decision = "conflicts"
	keyWithheld  decision = "withheld"
	keyCreated   decision = "created"
	keyUpdated   decision = "updated"
	keyDeleted   decision = "deleted"
)

// plan is the model of a rewrite.
type plan struct {
	*rewrite
	*truth
	// old is the state at from, and target that at to. In the undo of a large change they have only
	// its keys, each after and before its part. partOf then has the index of that part.
	old, target map[string]fsmtest.KV
	partOf      map[string]uint64
	// partner has the copy of each key that is moved, and the original of each such copy.
	partner map[string]string
	// begin is an index that was committed before the request was sent.
	begin        uint64
	allOrNothing bool
	lost         losses
}

// selects reports whether the request concerns a key.
func (p *plan) selects(key string) bool {
	switch {
	case p.keys != nil:
		return slices.Contains(p.keys, key)
	case p.isUndo:
		return !p.isUntouched(key)
	case p.move:
		return p.partner[key] != "" || p.isOriginal(key)
	case p.source != "":
		return strings.HasPrefix(key, p.prefix+copyFolder)
	}
	return strings.HasPrefix(key, p.prefix)
}

// isUntouched reports whether a key has the same version at to and at from.
func (p *plan) isUntouched(key string) bool {
	return p.old[key].Modify == p.target[key].Modify
}

// wanted returns the content that the request asks for. An apply without flags keeps those of
// stored. The keys that an apply does not name are missing, because to is 0.
func (p *plan) wanted(key string, stored fsmtest.KV) content {
	value, isItem := p.items[key]
	if !isItem {
		return contentOf(p.target[key])
	}
	item := content{exists: true, expires: p.ttls[key] != 0, value: value, flags: stored.Flags}
	if p.flags != nil {
		item.flags = p.flags[key]
	}
	return item
}

// hasWantedTTL returns the possible results of comparing the deadline of a version with the wanted
// one. For an apply, that depends on what the node's history still has.
func (p *plan) hasWantedTTL(key string, stored fsmtest.KV) []bool {
	if p.ttls[key] != 0 && stored.Deadline != 0 {
		return []bool{true, false}
	}
	return []bool{!expiresEarlier(stored, p.target[key])}
}

// decide returns the possible decisions of a node that finds a state as the newest one.
func (p *plan) decide(key string, state map[string]fsmtest.KV) (possible []decision) {
	now := state[key]
	if other := p.partner[key]; other != "" &&
		p.decideWith(key, now, true, true) != p.decideWith(other, state[other], true, true) {
		return []decision{keyConflict} // a move writes both keys or neither
	}
	for _, hadTTL := range p.hasWantedTTL(key, p.old[key]) {
		for _, hasTTL := range p.hasWantedTTL(key, now) {
			if now != p.old[key] || hasTTL == hadTTL {
				possible = append(possible, p.decideWith(key, now, hadTTL, hasTTL))
			}
		}
	}
	return possible
}

// decideWith is decide for one result of hasWantedTTL at from, and one for now.
func (p *plan) decideWith(key string, now fsmtest.KV, hadTTL, hasTTL bool) decision {
	old := p.old[key]
	wanted := p.wanted(key, old)
	isApply := p.items != nil
	isExtra := isApply && !p.prune && !p.move && !wanted.exists
	wasAsWanted := contentOf(old) == wanted && hadTTL
	changedBack := contentOf(now) == contentOf(old) && now.Session == "" && now.Deadline == 0
	switch {
	case isExtra && !wasAsWanted:
		return keyExtra
	case wasAsWanted && isApply && !isExtra && (contentOf(now) != p.wanted(key, now) || !hasTTL):
		return keyConflict
	case wasAsWanted && !wanted.exists:
		return keyIgnored
	case wasAsWanted:
		return keyUnchanged
	case old.Session != "":
		return keyLocked
	case p.deletesKeys[p.target[key].Session]:
		return keySkipped
	case now.Modify == old.Modify || changedBack:
		return keyWritable
	case contentOf(now) == wanted && hasTTL:
		return keyDone
	}
	return keyConflict
}

// decisions returns the possible decisions for each key. The node may have read any states from
// begin up to the index end.
func (p *plan) decisions(end uint64) map[string][]decision {
	states := p.between(p.begin, end)
	all := map[string][]decision{}
	for key := range p.items {
		all[key] = nil
	}
	for _, v := range append([]version{{keys: p.old}, {keys: p.target}}, states...) {
		for key := range v.keys {
			if p.selects(key) {
				all[key] = nil
			}
		}
	}
	for key := range all {
		old := p.old[key]
		needsWrite := slices.Contains(p.decide(key, p.old), keyWritable)
		var possible []decision
		for _, v := range states {
			possible = append(possible, p.decide(key, v.keys)...)
			if needsWrite && v.keys[key].Modify != states[0].keys[key].Modify {
				possible = append(possible, keyConflict) // the node accepts only one change back
			}
		}
		if needsWrite && p.items == nil && p.wanted(key, old).expires {
			possible = append(possible, keySkipped) // the node only estimates cluster time
		}
		if needsWrite && p.target[key].Session != "" && p.to < p.lost.upTo(need{}) {
			possible = append(possible, keySkipped) // the history may lack the session
		}
		if p.mayOverlook(key) {
			possible = append(possible, keyIgnored)
		}
		slices.Sort(possible)
		all[key] = slices.Compact(possible)
	}
	return all
}

// mayOverlook reports whether the node may not know a key. A partial undo knows only the changes
// that remain. Where the rollback of one entry cannot list its prefix, it knows only changed keys.
func (p *plan) mayOverlook(key string) bool {
	if p.items != nil || p.keys != nil {
		return false
	}
	if p.isUndo {
		claimsAll := p.hasReport() && !p.response.Incomplete
		// An undo is complete without the writes that have changed nothing.
		isUnneeded := contentOf(p.old[key]) == p.wanted(key, p.old[key])
		return (isUnneeded || (p.partial && !claimsAll)) && p.to < p.lost.upTo(needOfChange(key))
	}
	isOneEntry := cmp.Or(p.from, p.response.From) == p.to+1
	return isOneEntry && p.isUntouched(key) && p.to < p.lost.upTo(needOfPrefix(p.prefix))
}

// checkRewrites checks the responses to rewrites, and that a request permits each of their entries.
// It removes the outcomes of these entries, which checkWrites cannot match.
func (c *checker) checkRewrites(h *history) {
	for _, l := range h.largeLogs {
		c.checkLargeLog(l)
	}
	var plans []*plan
	for _, r := range h.rewrites {
		seen, end := c.seenBefore(r.sent).index, h.lastIndexDuring(r.call)
		from := cmp.Or(r.from, max(r.response.From, seen))
		p := &plan{rewrite: r, truth: c.truth, begin: max(from, seen), lost: c.lossesOf(r.call)}
		p.old, p.target = c.at(from).keys, c.at(r.to).keys
		p.allOrNothing = !r.partial && (r.items != nil || r.isUndo)
		if r.source != "" {
			c.planCopy(p)
		}
		if r.isUndo && c.changeAt(from) != 0 {
			var later []*plan
			p, from, later = p.undoOfParts(end)
			plans = append(plans, later...)
		}
		plans = append(plans, p)
		if r.isUndo {
			c.checkUndo(p)
		} else {
			c.checkRefusal(r.call, cmp.Or(r.to, r.from), needOfPrefix(r.prefix))
		}
		switch {
		case !r.hasReport():
			c.checkInterruption(p)
		case r.response.From != from:
			c.report(r.call, "a rewrite has compared index %d instead of %d", r.response.From, from)
		default:
			c.checkWithheld(p)
			c.checkChangeOf(p, end)
			fields := p.fields(end)
			c.checkCounts(p, fields)
			c.checkNamedKeys(p, fields, end)
		}
	}
	for _, e := range c.log {
		txn, _ := e.Message.(*command.Txn)
		ops := txn.GetThen()
		isRewrite := len(ops) > 0 && ops[0].Cas != nil && isRewritten(string(ops[0].Key))
		if !isRewrite && txn.GetUndoes() == 0 && txn.GetChange() == 0 {
			continue
		}
		identity := identityOf(txn, e.Key, e.author)
		for _, o := range c.outcomes[identity] {
			if o.hadEffect() {
				c.checkRewriteEntry(plans, o.entry, txn)
			}
		}
		delete(c.outcomes, identity)
	}
}

// lastIndexDuring returns an upper bound of the indexes that were committed when a call ended.
func (h *history) lastIndexDuring(c *call) uint64 {
	last := uint64(math.MaxUint64)
	for _, w := range h.writes {
		first := w.attempts[0]
		if w.txn != nil && first.sent > c.received && first.status == http.StatusOK {
			last = min(last, first.index-1)
		}
	}
	return last
}

// checkRewriteEntry checks that a request permits an entry: the one that was acknowledged with it,
// or else one that has failed or names its change.
// After any error, a rewrite may still write at any later time.
func (c *checker) checkRewriteEntry(plans []*plan, index uint64, txn *command.Txn) {
	i := slices.IndexFunc(plans, func(p *plan) bool { return p.entry() == index })
	if i >= 0 {
		err := plans[i].permits(index, txn)
		if err != nil {
			c.report(plans[i].call, "entry %d of a rewrite is wrong: %v", index, err)
		}
		return
	}
	var reason error
	for _, p := range slices.Backward(plans) {
		hasPart := slices.Contains(p.response.Indexes, c.at(index).change) && index < p.entry()
		if !hasPart && (p.hasReport() || errors.Is(p.err, errNotSent)) {
			continue
		}
		err := p.permits(index, txn)
		if err == nil {
			return
		}
		if hasPart {
			reason = fmt.Errorf("%w\n\t%v", err, p.call)
		}
	}
	if reason != nil {
		c.problems = append(c.problems, problem{text: fmt.Sprintf("entry %d of a rewrite is wrong: %v", index, reason)})
		return
	}
	c.problems = append(c.problems, problem{
		text: fmt.Sprintf("no rewrite permits entry %d: %.300s", index, fmt.Sprint(txn)),
	})
}

// permits returns an error unless the request may write exactly txn at an index.
func (p *plan) permits(index uint64, txn *command.Txn) error {
	if p.dryRun {
		return errors.New("a dry run has written it")
	}
	if index <= p.begin {
		return errors.New("it is older than the request")
	}
	if txn.Undoes != p.undoes() && (txn.Undoes != p.from || !p.mayMissLink()) {
		return fmt.Errorf("it is marked as the undo of index %d instead of %d", txn.Undoes, p.undoes())
	}
	if p.lacksKeys() {
		return errors.New("it undoes independent writes as a whole")
	}
	if p.isUndo && !p.hasChange() {
		return errors.New("it undoes a change that does not exist")
	}
	if txn.Change != 0 && (!p.isOwnChange(txn.Change) || p.at(txn.Change).author != p.at(index).author) {
		return fmt.Errorf("it continues index %d, which begins no change of this request", txn.Change)
	}
	for _, op := range txn.Then {
		key := string(op.Key)
		if !p.selects(key) {
			return fmt.Errorf("it writes %s, which the request does not select", key)
		}
		if contentOf(p.at(index).keys[key]) != p.wanted(key, p.old[key]) {
			return fmt.Errorf("it gives %s a wrong content", key)
		}
		if p.move && !slices.Contains(p.decide(key, p.at(index).keys), keyDone) {
			return fmt.Errorf("it writes %s without %s", key, p.partner[key])
		}
		if p.items != nil && op.Ttl != int64(p.ttls[key]) {
			return fmt.Errorf("it gives %s a wrong TTL", key)
		}
		if d := p.decide(key, p.at(index-1).keys); !slices.Contains(d, keyWritable) {
			return fmt.Errorf("it overwrites %s %s", key, d)
		}
	}
	others := p.decisions(index - 1)
	for _, op := range txn.Then {
		delete(others, string(op.Key))
	}
	mayOmit := func(d decision) bool {
		if d == keyWritable {
			return txn.More
		}
		withholds := p.allOrNothing && (d == keyConflict || d == keyLocked)
		return !withholds || len(txn.Then) == 0 // an empty part only ends its change
	}
	for key, possible := range others {
		// A large change looks for conflicts only before its first part.
		isLateConflict := p.isLarge() && slices.Contains(possible, keyConflict) && len(possible) > 1
		if !isLateConflict && !slices.ContainsFunc(possible, mayOmit) {
			return fmt.Errorf("it writes only a part, without %s %v", key, possible)
		}
	}
	return nil
}

// checkWithheld checks that a request is an error exactly if keys differ and it writes none.
func (c *checker) checkWithheld(p *plan) {
	r := p.response
	want := !p.dryRun && r.written() == 0 && r.Conflicts+r.Skipped > 0
	if want != (p.status == http.StatusConflict) {
		c.report(p.call, "the status of a rewrite contradicts its counts")
	}
}

// checkCounts checks that each count of a response is between the number of keys that must be in
// it, and the number that may be. These differ only by concurrent writes, repetitions and TTLs.
func (c *checker) checkCounts(p *plan, all keyFields) {
	r := p.response
	least, most := map[decision]uint64{}, map[decision]uint64{}
	for _, fields := range all {
		for field := range fields {
			most[field]++
			if len(fields) == 1 {
				least[field]++
			}
		}
	}
	counts := map[decision]uint64{
		keyCreated:   r.Created + r.Restored,
		keyUpdated:   r.Updated + r.Reverted,
		keyDeleted:   r.Deleted,
		keyUnchanged: r.Unchanged,
		keyExtra:     r.Extra,
		keySkipped:   r.Skipped,
		keyConflict:  r.Conflicts,
		keyWithheld:  r.Withheld,
	}
	ignored := uint64(len(all))
	for _, n := range counts {
		ignored -= n
	}
	counts[keyIgnored] = ignored
	for field, n := range counts {
		if n < least[field] || n > most[field] {
			c.report(p.call, "a rewrite counts %d keys as %s, and the model %d to %d",
				int64(n), field, least[field], most[field])
		}
	}
}

// keyFields has, for each selected key, the fields of the response that may count it.
type keyFields map[string]map[decision]bool

// fields returns the keyFields of a node that has read states up to the index end.
func (p *plan) fields(end uint64) keyFields {
	decisions := p.decisions(end)
	hasObstacle := p.response.Conflicts > 0
	for _, possible := range decisions {
		// A locked key is no obstacle if it is as wanted, which the model cannot tell for a TTL.
		isAsWanted := slices.Contains(possible, keyUnchanged) && p.response.Skipped == 0
		hasObstacle = hasObstacle || (slices.Contains(possible, keyLocked) && !isAsWanted)
	}
	all := keyFields{}
	for key, possible := range decisions {
		all[key] = p.fieldsFor(key, possible, p.allOrNothing && hasObstacle)
	}
	return all
}

// kindOfWrite returns the field that counts a key if the rewrite writes it.
func (p *plan) kindOfWrite(key string) decision {
	switch {
	case !p.wanted(key, p.old[key]).exists:
		return keyDeleted
	case p.old[key].Modify == 0:
		return keyCreated
	}
	return keyUpdated
}

// fieldsFor returns the fields of the response that may count a key.
func (p *plan) fieldsFor(key string, possible []decision, withholds bool) map[decision]bool {
	first, last := p.response.FirstIndex, p.response.LastIndex
	wanted := p.wanted(key, p.old[key])
	written := p.kindOfWrite(key)
	if p.entry() != 0 && p.at(last).keys[key] != p.at(last - 1).keys[key] {
		return map[decision]bool{written: true}
	}
	fields := map[decision]bool{}
	for _, d := range possible {
		switch {
		case d == keyConflict && p.move && !p.isOriginal(key): // a pair is one conflict
			fields[keyIgnored] = true
		case d == keyLocked:
			fields[keySkipped] = true
		case d == keyWritable && withholds:
			fields[keyWithheld] = true
		case d == keyWritable && p.dryRun:
			fields[written] = true
		case d == keyDone:
			fields[keyUnchanged] = true
			// The node takes a write with the same token for an earlier attempt.
			isAsWanted := func(v version) bool { return contentOf(v.keys[key]) == wanted }
			if last != 0 && (p.entry() == 0 || p.isLarge()) && slices.ContainsFunc(p.between(first, last), isAsWanted) {
				fields[written] = true
			}
		case d != keyWritable:
			fields[d] = true
		}
	}
	return fields
}
