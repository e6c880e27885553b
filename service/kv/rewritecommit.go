package kv

import (
	"cmp"
	"errors"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// A rewrite (an undo, a rollback or an apply; see rewrite.go) must not overwrite what others have
// written since it compared the keys. So each write has its key's modify index as a condition. The
// writes come in chunks, each the size of one transaction, and usually the first proposal of a
// chunk succeeds. If a condition fails, the transaction writes nothing. The committer then reads
// the chunk's keys again, and decides what to propose next.
//
// Suppose that entry 500 changed pool from 10 to 2, and its undo is "set pool to 10 if its modify
// index is 500". The read finds one of four cases:
//
//	unchanged     2, at index 500  the write stays in the chunk
//	changed back  2, at index 610  the write stays, now with the condition 610
//	already done  10               the write is dropped; a retry of the undo finds this
//	conflict      5                the write is dropped, and the result names the key
//
// The committer proposes the remaining writes again. With allOrNothing, a conflict makes it
// withhold them instead: it reports them, and writes nothing.
//
// Several chunks are the parts of one change. No condition spans them, so with allOrNothing the
// keys of all chunks are read before the first is written; see rewriteJob.plan.

// errCheckFirst ends a pass that may not write its first chunk before it has seen the others.
var errCheckFirst = errors.New("the change has several parts")

// historyGrace is how long the history keeps the target of a large change, or the state before
// it, after each of its parts. Its own writes could otherwise fill the history and push that state
// out, while the user may still want to repeat or undo it.
const historyGrace = 10 * time.Minute

// commitOptions has what differs between the transactions of an undo, a rollback and an apply.
type commitOptions struct {
	// from is the state that was compared, to which the conditions of the writes refer. The undo of
	// a large change sets it for each part.
	from request.View
	// target is the index of the state that a rollback or an undo returns to; 0 for an apply.
	target uint64
	// undoes is the index of the change that an undo reverts. It goes into each transaction.
	undoes uint64
	// allOrNothing withholds all writes if a key is a conflict or locked. Otherwise an application
	// could get a new user with the old password.
	allOrNothing bool
	// checksOnly is set for the pass that looks for the conflicts of a large change.
	checksOnly bool
	// moves is set if the writes come in pairs; see rewritemove.go.
	moves bool
	// more leaves the change unfinished, for the next page of an apply.
	more bool
	// follows is set if from keeps moving to the newest state, and no condition refers to it.
	follows bool
}

// committer proposes the chunks of a rewrite, and detects conflicts.
type committer struct {
	*rewriteJob
	commitOptions
	// chunked is set if the writes need more than one chunk. It is set before the first is written.
	chunked bool
	// examined names the last change of an earlier attempt whose parts resume has looked up.
	examined uint64
}

// write applies a chunk without the keys that have changed since from, or withholds it. Conflicts
// are no error: they go into the report. more says that further chunks follow.
func (c *committer) write(chunk []plannedWrite, more bool) error {
	c.chunked = c.chunked || more
	if more && c.allOrNothing && c.writes() && !c.loads {
		return errCheckFirst
	}
	for len(chunk) > 0 {
		if err := c.mayContinue(); err != nil {
			return err
		}
		writes := c.writes()
		if writes {
			if applied, err := c.propose(chunk, more); err != nil || applied {
				return err
			}
			if repeat := firstRepeat(chunk); repeat > 0 {
				return c.writeInTwo(chunk[:repeat], chunk[repeat:], more)
			}
		}
		var err error
		chunk, err = c.withoutChanged(chunk) // also without a proposal, so that the result has all conflicts
		if err != nil {
			return err
		}
		if !writes {
			c.report.count(chunk)
			return nil
		}
	}
	return nil
}

// firstRepeat returns the place of the first write whose key an earlier one has; 0 if there is
// none. Its condition can never hold in the same transaction. An import may have a key twice, and
// so may two parts of a change that is undone.
func firstRepeat(chunk []plannedWrite) int {
	seen := make(map[string]bool, len(chunk))
	for i, w := range chunk {
		if seen[string(w.op.Key)] {
			return i
		}
		seen[string(w.op.Key)] = true
	}
	return 0
}

func (c *committer) writeInTwo(first, second []plannedWrite, more bool) error {
	if err := c.write(first, true); err != nil {
		return err
	}
	return c.write(second, more)
}

// finish follows the last chunk. If that had nothing to write, an empty part ends the change.
func (c *committer) finish() (err error) {
	if c.withholds() {
		c.report.withhold()
	}
	// A retry that finds every key written has nothing to withhold.
	if !c.dryRun && !c.checksOnly && !c.more && c.report.withheld == 0 && c.writer.Unfinished() > 0 {
		_, err = c.propose(nil, false)
	}
	return err
}

// propose applies a chunk as one transaction. If a condition fails, it returns false and no error.
func (c *committer) propose(chunk []plannedWrite, more bool) (applied bool, err error) {
	txn := &command.Txn{Undoes: c.undoes}
	for _, w := range chunk {
		if err := c.mayWrite(w.op.Key); err != nil {
			return false, err
		}
		txn.Then = append(txn.Then, w.op)
	}
	if c.chunked {
		c.node.History().Keep(cmp.Or(c.target, c.from.Index()), historyGrace)
	}
	res, change, err := c.writer.ApplyPart(txn, more)
	switch {
	case err != nil:
		return false, err
	case res.Code == command.Result_CAS_CONFLICT:
		return false, nil
	case res.Code != command.Result_OK:
		return false, apierror.OfResult(txn, res)
	}
	c.report.addOwn(chunk, change, res.Index)
	c.allOrNothing = c.allOrNothing && !more // once a part is written, the others should follow
	return true, nil
}

// writes reports whether the next chunk is proposed, or only counted.
func (c *committer) writes() bool { return !c.dryRun && !c.checksOnly && !c.withholds() }

// withholds reports whether a conflict or a locked key prevents the writes of the other keys.
func (c *committer) withholds() bool {
	return c.allOrNothing && (c.report.locked || c.report.conflicts > 0)
}

// mayContinue returns an error if the request has ended, the token has lost its permission, or a
// restore has replaced the data that the open views show.
func (c *committer) mayContinue() error {
	// Recheck also updates the caller's permissions, which decide what the error of an undo may say
	// about a restore (see ExplainMissingChange). So it is called even if another check fails.
	denied := request.Recheck(c.caller)
	if err := checkNotReplaced(c.node, c.from); err != nil && !c.follows {
		return err
	}
	if err := c.ctx.Err(); err != nil {
		return err
	}
	return denied
}

// withoutChanged reads the keys of a chunk again, and returns the writes that are still to be made,
// with conditions that hold now. It counts the others in the report. The top of this file has an
// example of its four cases.
func (c *committer) withoutChanged(chunk []plannedWrite) (rest []plannedWrite, err error) {
	earlier := &earlierAttempt{author: c.caller.Author(), undoes: c.undoes, after: c.from.Index()}
	v, err := c.writer.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	if c.moves {
		return c.withoutChangedPairs(v, earlier, chunk)
	}
	for _, w := range chunk {
		op := w.op
		// merger.addDone sets a condition that fails.
		if op.Cas == nil || (w.from != nil && v.Index() == w.from.Index() && !w.merged) {
			rest = append(rest, w)
			continue
		}
		current, err := request.OptionalKV(v, op.Key)
		since := Difference{Key: op.Key, After: current}
		unchanged := current.GetModifyIndex() == op.GetCas()
		if err == nil && !unchanged && w.from != nil {
			since.Before, err = request.OptionalKV(w.from, op.Key)
		}
		if err != nil {
			return nil, err
		}
		switch {
		case w.holds(since):
			rest = append(rest, w)
		case !Satisfies(current, w.wanted):
			err = c.report.addConflict(c.ctx, v, since, "")
		default: // already done
			c.report.unchanged++
			err = earlier.consider(c.ctx, v, w)
		}
		if err != nil {
			return nil, err
		}
	}
	return rest, c.resume(v, earlier, len(rest) == 0)
}

// holds reports whether the condition of w holds after the later writes of its key. It moves the
// condition if they cancel each other.
func (w plannedWrite) holds(since Difference) bool {
	// Only the original condition moves. Otherwise a client that keeps writing the same value could
	// make the loop in write go on forever.
	if ChangedBack(since) && w.op.GetCas() == since.Before.GetModifyIndex() {
		w.op.Cas = new(since.After.GetModifyIndex())
	}
	return w.op.GetCas() == since.After.GetModifyIndex()
}

// ChangedBack reports whether the later writes of a key cancel each other, as a change and its undo
// do. A lock or a renewed TTL shows that a client relies on its write, so they never cancel.
func ChangedBack(d Difference) bool {
	return Satisfies(d.After, d.Before) && d.After.GetSession() == "" && d.After.GetDeadline() == 0
}
