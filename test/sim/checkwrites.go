package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
)

// checkWrites checks the responses to writes, and that every write in the log belongs to a request
// that was not refused.
func (c *checker) checkWrites(writes []*write) {
	byIdentity := map[string][]*write{}
	for _, w := range writes {
		byIdentity[w.identity] = append(byIdentity[w.identity], w)
	}
	for _, e := range c.log {
		switch m := e.Message.(type) {
		case *command.Bulk:
			c.checkIndependent(e.index, m)
		case *command.Txn:
			if e.Key != "" && byIdentity[identityOf(m, e.Key, e.author)] == nil {
				c.dropAutomaticKey(e)
			}
		}
	}
	for _, w := range writes {
		for _, attempt := range w.attempts {
			c.checkAttempt(w, attempt)
		}
	}
	for identity, outcomes := range c.outcomes {
		c.checkEffects(identity, outcomes, byIdentity[identity])
	}
}

// checkIndependent checks that no part of a shared entry writes a key that another part uses.
func (c *checker) checkIndependent(index uint64, bulk *command.Bulk) {
	writers := map[string]*command.Txn{}
	check := func(key []byte, part *command.Txn) {
		if writer := writers[string(key)]; writer != nil && writer != part {
			c.problems = append(c.problems, problem{text: fmt.Sprintf("two writes of %s share index %d", key, index)})
		}
	}
	for _, part := range bulk.Parts {
		for _, op := range slices.Concat(part.Then, part.Else) {
			check(op.Key, part)
			writers[string(op.Key)] = part
		}
	}
	for _, part := range bulk.Parts {
		for _, compare := range part.Compare {
			check(compare.Key, part)
		}
	}
}

// dropAutomaticKey treats an entry with a key from AutoIdempotency as one without a key. So
// checkEffects finds a call that was applied under two keys.
func (c *checker) dropAutomaticKey(e logEntry) {
	keyed := identityOf(e.Message, e.Key, e.author)
	for _, o := range c.outcomes[keyed] {
		c.addOutcome(identityOf(e.Message, "", e.author), o)
	}
	delete(c.outcomes, keyed)
}

// restoresAfter counts the restores above an index.
func (c *checker) restoresAfter(index uint64) (n int) {
	for _, start := range c.starts {
		if start > index && c.at(start).index == start && c.at(start).restored {
			n++
		}
	}
	return n
}

// checkEffects compares how often a command has had an effect with the requests for it. An attempt
// that was refused allows no effect, and every other attempt allows one. The model itself ensures
// that all attempts with one idempotency key have a single effect.
func (c *checker) checkEffects(identity string, outcomes []outcome, writes []*write) {
	var entries []uint64
	for _, o := range outcomes {
		if o.hadEffect() {
			entries = append(entries, o.entry)
		}
	}
	if len(writes) == 0 {
		c.problems = append(c.problems, problem{
			text: fmt.Sprintf("no client has sent entry %d: %.200q", outcomes[0].entry, identity),
		})
		return
	}
	allowed := 0
	for _, w := range writes {
		for _, attempt := range w.attempts {
			switch {
			case attempt.mayHideAttempts() || attempt.isGoRenewal():
				allowed += len(entries)
			case !attempt.refused():
				allowed++
			}
			if attempt.automaticKey && attempt.mayHaveResult() && len(entries) > 0 {
				allowed += c.restoresAfter(slices.Min(entries)) // each may have dropped the result
			}
		}
	}
	switch first := writes[0].attempts[0]; {
	case len(entries) <= allowed:
	case allowed == 0:
		c.report(first, "a write that was refused is applied at index %v", entries)
	default:
		c.report(first, "a write is applied more often than it was sent: at the indexes %v", entries)
	}
}

func (c *checker) checkAttempt(w *write, attempt *call) {
	if attempt.isGoRenewal() {
		return
	}
	index := attempt.index
	isSuccess := attempt.status >= 200 && attempt.status < 300
	if attempt.request.target == "/snapshot" && isSuccess {
		var restored struct{ Index uint64 }
		_ = json.Unmarshal(attempt.body, &restored)
		index = restored.Index
	}
	if attempt.node == goClient && attempt.status == http.StatusConflict {
		c.checkConflict(w, attempt)
		return
	}
	isFailedCondition := attempt.status == http.StatusConflict || attempt.status == http.StatusNotFound
	if !isSuccess && (!isFailedCondition || index == 0) {
		return
	}
	// A repeated request gets the result of the first attempt that was applied.
	seen := c.seenBefore(w.attempts[0].sent)
	outcomes := c.outcomes[w.identity]
	i := slices.IndexFunc(outcomes, func(o outcome) bool { return o.result.Index == index })
	switch {
	case i < 0 && !isSuccess && isAcquisition(w.txn):
		c.checkRefusedAcquisition(w.txn.Then[0], attempt)
	case i < 0:
		c.report(attempt, "an acknowledged write is not in the log at index %d", index)
	case index <= seen.index:
		c.report(attempt, "a write has index %d, but began after a client had seen index %d\n\t%v",
			index, seen.index, seen.call)
	default:
		c.checkResult(w.txn, outcomes[i], attempt)
		c.checkAcknowledgedOnce(w, outcomes[i], attempt)
	}
}

// checkAcknowledgedOnce checks that equal writes, such as two deletions, have separate results.
func (c *checker) checkAcknowledgedOnce(w *write, o outcome, attempt *call) {
	if w.txn == nil || attempt.status != http.StatusOK {
		return
	}
	if other := c.acknowledged[o.result]; other != nil && other != w {
		c.report(attempt, "two writes have got one result\n\t%v", other.attempts[0])
	}
	c.acknowledged[o.result] = w
}

// checkConflict checks a failed condition that the Go client has returned, which has no index.
func (c *checker) checkConflict(w *write, attempt *call) {
	seen := c.seenBefore(w.attempts[0].sent)
	isInLog := slices.ContainsFunc(c.outcomes[w.identity], func(o outcome) bool {
		return o.result.Index > seen.index && slices.Contains(errorCodes[o.result.Code], attempt.failure.Code)
	})
	if !isInLog {
		c.report(attempt, "the result differs from the model, which has no such conflict after index %d", seen.index)
	}
}

func isAcquisition(txn *command.Txn) bool {
	return len(txn.GetThen()) == 1 && txn.Then[0].Kind == command.Op_ACQUIRE
}

// checkRefusedAcquisition checks a refusal that a node derives from a linearizable read, without an
// entry.
func (c *checker) checkRefusedAcquisition(op *command.Op, attempt *call) {
	c.checkFresh(attempt, 0)
	v := c.at(attempt.index)
	holder := v.keys[string(op.Key)].Session
	_, hasSession := v.sessions[op.Session]
	_, hasDelay := v.leases["sys:delay:"+string(op.Key)]
	isTrue := map[string]bool{
		"session_not_found": !hasSession,
		"lock_held":         holder != "" && holder != op.Session && holder == attempt.failure.Session,
		"lock_delay":        hasDelay,
	}
	if !isTrue[attempt.failure.Code] {
		c.report(attempt,
			"the refusal is wrong: at index %d the model has holder %q, session exists: %t, lock delay: %t",
			attempt.index, holder, hasSession, hasDelay)
	}
}

// errorCodes has the codes with which the API may report a result.
var errorCodes = map[command.Result_Code][]string{
	command.Result_OK:                {""},
	command.Result_CAS_CONFLICT:      {"cas_conflict", "exists"},
	command.Result_NOT_INTEGER:       {"not_integer"},
	command.Result_OVERFLOW:          {"overflow"},
	command.Result_LOCK_HELD:         {"lock_held"},
	command.Result_LOCK_DELAY:        {"lock_delay"},
	command.Result_NOT_HOLDER:        {"not_holder"},
	command.Result_SESSION_NOT_FOUND: {"session_not_found"},
	command.Result_SERVICE_NOT_FOUND: {"service_not_found"},
	command.Result_SERVICE_EXPIRED:   {"service_expired"},
}

// checkResult compares a response with the model's result. txn is nil for other commands.
func (c *checker) checkResult(txn *command.Txn, o outcome, attempt *call) {
	if !slices.Contains(errorCodes[o.result.Code], attempt.failure.Code) {
		c.report(attempt, "the result differs from the model, which has %v at index %d", o.result.Code, o.result.Index)
		return
	}
	if strings.HasPrefix(attempt.request.target, "/lock-delays") {
		var got wire.LockDelaysEnded
		if json.Unmarshal(attempt.body, &got) != nil || got.Ended != o.result.Count {
			c.report(attempt, "the result differs from the model, which has ended %d lock delays", o.result.Count)
		}
	}
	if txn == nil || attempt.status != http.StatusOK {
		return
	}
	// The endpoints of one key or prefix respond with a single result, and only after a success.
	got := struct {
		Succeeded bool
		Results   []entry
	}{true, make([]entry, 1)}
	var into any = &got.Results[0]
	switch target := attempt.request.target; {
	case strings.HasPrefix(target, "/txn"):
		into = &got
	case strings.HasPrefix(target, "/kv?prefix="): // it has the count in the field deleted
		into = &struct {
			Deleted *uint64
			AtLeast *bool `json:"at_least"`
		}{&got.Results[0].Count, &got.Results[0].AtLeast}
	}
	err := json.Unmarshal(attempt.body, into)
	for i := range got.Results {
		got.Results[i].Key = ""
	}
	for _, compare := range txn.Compare {
		if got.Succeeded && compare.Target == command.Compare_LOCK_INDEX {
			c.checkGuard(compare, attempt)
		}
	}
	want := expectedResults(txn, o)
	if attempt.node == goClient && len(txn.Compare) == 0 {
		want[0] = goResult(txn.Then[0], want[0])
	}
	for i := range min(len(got.Results), len(want)) {
		// A node that has not counted all deleted keys must say so, and must not count too many.
		if got.Results[i].AtLeast && got.Results[i].Count <= want[i].Count {
			want[i].AtLeast, want[i].Count = true, got.Results[i].Count
		}
	}
	if err != nil || got.Succeeded != o.result.Succeeded || !slices.Equal(got.Results, want) {
		c.report(attempt, "the result differs from the model, which has succeeded: %t, %.600s",
			o.result.Succeeded, fmt.Sprintf("%+v", want))
	}
}

// checkGuard checks that a lock was held without a break from its acquisition to a guarded write.
// It skips the entries that a restore has undone. It does not use the model's comparison, which
// could have the same mistake as that of the nodes.
func (c *checker) checkGuard(guard *command.Compare, attempt *call) {
	for index := attempt.index - 1; index >= guard.Number; {
		v := c.at(index)
		lock := v.keys[string(guard.Key)]
		if lock.Session == "" || lock.Lock != guard.Number {
			c.report(attempt, "a former holder has written: token %d has no lock at index %d", guard.Number, v.index)
			return
		}
		index = v.index - 1
		if v.restored {
			index = v.backupIndex
		}
	}
}

// expectedResults returns the results of the operations as the API shows them, without the keys.
func expectedResults(txn *command.Txn, o outcome) []entry {
	ops := txn.Then
	if !o.result.Succeeded {
		ops = txn.Else
	}
	var results []entry
	deleted := o.deleted
	for i, r := range o.result.Results {
		e := entry{
			Value:       string(r.Value),
			Flags:       r.Flags,
			CreateIndex: r.CreateIndex,
			ModifyIndex: r.ModifyIndex,
			LockIndex:   r.LockIndex,
			Session:     r.Session,
		}
		switch ops[i].Kind {
		case command.Op_GET:
			e.Time, e.Author = wallTime(r.Time), r.Author
		case command.Op_ADD:
			e.Value = fmt.Sprint(r.Sum)
		case command.Op_DELETE:
			e.Deleted = r.Found
		case command.Op_DELETE_PREFIX:
			e.Count, deleted = deleted[0], deleted[1:]
		}
		results = append(results, e)
	}
	return results
}
