package kv

import (
	"context"

	"github.com/neogan74/konsul/service/request"
)

// earlierAttempt finds the transaction with which the caller has written a chunk already. Its
// response may have been lost, so the result of the retry must have its index, for an undo.
type earlierAttempt struct {
	// The transaction has this author and this mark, and an index above after.
	author        string
	undoes, after uint64

	// index is that of the newest such transaction so far; 0 = none.
	index uint64
	// writes is the part of the chunk that it has written.
	writes []plannedWrite
}

// consider examines a write whose result v has already.
//
// An attempt completes the chunk at one index, so only the newest transaction counts. An older one
// is something else, such as a key that the user has repaired by hand. An undo that began there
// would also revert all unrelated writes since. An attempt never shares its index with
// independent writes.
func (e *earlierAttempt) consider(ctx context.Context, v request.View, w plannedWrite) error {
	last, err := newestVersion(ctx, v, w.op.Key)
	if err != nil || last.Index <= e.after || last.Author != e.author {
		return err
	}
	err = last.readAnnotation(v)
	if err != nil || last.independent || last.Undoes != e.undoes || last.Index < e.index {
		return err
	}
	if last.Index > e.index {
		e.index = last.Index
		e.writes = nil
	}
	e.writes = append(e.writes, w)
	return nil
}
