package kv

import (
	"cmp"
	"context"

	"github.com/neogan74/konsul/service/request"
)

// earlierAttempt finds the change with which the caller has written a chunk already. Its response
// may have been lost, so the result of the retry must have its index, for an undo.
type earlierAttempt struct {
	// The change has this author and this mark, and a name above after.
	author        string
	undoes, after uint64

	// change names the newest such change so far, and last is its newest known part; 0 = none.
	change, last uint64
	isLarge      bool
	// writes is the part of the chunk that it has written.
	writes []plannedWrite
}

// consider examines a write whose result v has already.
//
// An attempt completes the chunk in one change, so only the newest one counts. An older one is
// something else, such as a key that the user has repaired by hand. So is a small change beside a
// large one. An attempt never shares its index with independent writes.
func (e *earlierAttempt) consider(ctx context.Context, v request.View, w plannedWrite) error {
	last, err := newestVersion(ctx, v, w.op.Key)
	if err != nil || last.Index <= e.after || last.Author != e.author {
		return err
	}
	if last.Index != e.last { // the keys of a chunk mostly share one annotation
		err = last.readAnnotation(v)
		change := cmp.Or(last.Change, last.Index)
		if err != nil || last.independent || last.Undoes != e.undoes || change <= e.after {
			return err
		}
		if isLarge := last.Change > 0; change != e.change {
			if (isLarge == e.isLarge && change < e.change) || (e.isLarge && !isLarge) {
				return nil
			}
			e.change, e.isLarge, e.last, e.writes = change, isLarge, 0, nil
		}
		e.last = max(e.last, last.Index)
	}
	e.writes = append(e.writes, w)
	return nil
}

// resume reports the keys of an earlier attempt as written, if they are the whole chunk or belong
// to an unfinished change. The next parts then continue that change, so that it stays one.
func (c *committer) resume(v request.View, e *earlierAttempt, isWholeChunk bool) error {
	if e.change == 0 {
		return nil
	}
	if c.chunked && c.writer.Unfinished() == 0 && e.change != c.examined {
		parts, err := v.Parts(c.ctx, e.change)
		if err != nil {
			return err
		}
		c.examined = e.change
		if parts.Unfinished {
			c.writer.Continue(e.change)
		} else if parts.Large && parts.Lost == nil {
			c.report.finished = e.change
		}
	}
	if isWholeChunk || e.change == c.writer.Unfinished() {
		c.report.addEarlier(e)
	}
	return nil
}

// continueOwn makes the job's parts belong to a change, if the caller has left it unfinished.
func (j *rewriteJob) continueOwn(change uint64) error {
	if change == 0 {
		return nil
	}
	v, err := j.writer.View()
	if err != nil {
		return err
	}
	defer v.Close()
	parts, err := v.Parts(j.ctx, change)
	if err != nil || !parts.Unfinished {
		return err
	}
	first, err := v.Annotation(parts.Name)
	if first != nil && first.Author == j.caller.Author() {
		j.writer.Continue(parts.Name)
	}
	return err
}
