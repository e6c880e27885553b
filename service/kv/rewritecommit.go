package kv

import (
	"cmp"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

// historyGrace is how long the target of a large rollback stays in the history after a write. Its
// own writes may exceed the history's limit, and it may be repeated or undone.
const historyGrace = 10 * time.Minute

// commitOptions has what differs between the transactions of an undo, a rollback and an apply.
type commitOptions struct {
	// from is the state that was compared.
	from request.View
	// target is the index of the state that a rollback or an undo returns to; 0 for an apply.
	target uint64
	// undoes is the index of the change that an undo reverts. It goes into each transaction.
	undoes uint64
	// allOrNothing withholds all writes if a key is a conflict or locked. Otherwise an application
	// could get a new user with the old password. It holds only if there is one chunk.
	allOrNothing bool
}

// committer proposes the chunks of a rewrite, and detects conflicts.
type committer struct {
	*rewriteJob
	commitOptions
	// chunked is set if the writes need a second chunk.
	chunked bool
}

// write applies a chunk without the keys that have changed since from, or withholds it.
func (c *committer) write(chunk []plannedWrite) error {
	earlier := &earlierAttempt{author: c.caller.Author(), undoes: c.undoes, after: c.from.Index()}
	for len(chunk) > 0 {
		if err := c.mayContinue(); err != nil {
			return err
		}
		if c.dryRun || c.withholds() {
			return c.countUnwritten(chunk, earlier)
		}
		applied, err := c.propose(chunk)
		if applied || err != nil {
			return err
		}
		chunk, err = c.withoutChanged(chunk, earlier)
		if err != nil {
			return err
		}
	}
	c.report.addEarlier(earlier)
	return nil
}

// propose applies a chunk as one transaction. A condition that fails is no error.
func (c *committer) propose(chunk []plannedWrite) (applied bool, err error) {
	txn := &command.Txn{Undoes: c.undoes}
	for _, w := range chunk {
		if err := c.mayWrite(w.op.Key); err != nil {
			return false, err
		}
		txn.Then = append(txn.Then, w.op)
	}
	if c.target > 0 && c.chunked {
		c.node.History().Keep(c.target, historyGrace)
	}
	res, err := c.writer.Apply(txn)
	switch {
	case err != nil:
		return false, err
	case res.Code == command.Result_CAS_CONFLICT:
		return false, nil
	case res.Code != command.Result_OK:
		return false, apierror.OfResult(txn, res)
	}
	c.report.count(chunk)
	c.report.wroteAt(res.Index)
	return true, nil
}

// withholds reports whether a key that cannot be written prevents the other writes.
func (c *committer) withholds() bool {
	return c.allOrNothing && !c.chunked && (c.report.locked || c.report.conflicts > 0)
}

// countUnwritten counts the writes of a dry run or of a withheld chunk.
func (c *committer) countUnwritten(chunk []plannedWrite, earlier *earlierAttempt) error {
	rest, err := c.withoutChanged(chunk, earlier)
	switch {
	case len(rest) == 0:
		c.report.addEarlier(earlier)
	case c.withholds():
		c.report.withhold(rest)
	default:
		c.report.count(rest)
	}
	return err
}

// mayContinue returns an error if the request has ended, the token has lost its permission, or a
// restore has replaced the data that the open views show.
func (c *committer) mayContinue() error {
	return cmp.Or(checkNotReplaced(c.node, c.from), c.ctx.Err(), request.Recheck(c.caller))
}

// withoutChanged returns the writes whose keys are as they were compared, with conditions that
// hold now. It counts the others.
func (c *committer) withoutChanged(chunk []plannedWrite, earlier *earlierAttempt) (rest []plannedWrite, err error) {
	v, err := c.writer.View()
	if err != nil {
		return nil, err
	}
	defer v.Close()
	for _, w := range chunk {
		op := w.op
		since, err := comparison{storedKeys{view: w.from}, storedKeys{view: v}}.read(op.Key)
		current := since.After
		switch {
		case err != nil:
			return nil, err
		case current.GetModifyIndex() == op.GetCas():
			rest = append(rest, w)
		case ChangedBack(since) && op.GetCas() == since.Before.GetModifyIndex():
			// The condition moves only once, or a client that keeps writing could prevent the end.
			op.Cas = new(current.GetModifyIndex())
			rest = append(rest, w)
		case !hasResult(current, op):
			err = c.report.addConflict(c.ctx, v, since, "")
		default:
			c.report.unchanged++
			err = earlier.consider(c.ctx, v, w)
		}
		if err != nil {
			return nil, err
		}
	}
	return rest, nil
}

// ChangedBack reports whether the later writes of a key cancel each other, as a change and its undo
// do. A lock or a renewed TTL shows that a client relies on its write, so they never cancel.
func ChangedBack(d Difference) bool {
	return SameContent(d.Before, d.After) && d.After.GetSession() == "" && d.After.GetDeadline() == 0
}

// hasResult reports whether a key is already as op would leave it.
func hasResult(current *record.KV, op *command.Op) bool {
	if op.Kind == command.Op_DELETE {
		return current == nil
	}
	return SameContent(current, &record.KV{Value: op.Value, Flags: op.Flags, Deadline: op.Ttl})
}
