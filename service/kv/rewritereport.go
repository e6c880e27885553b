package kv

import (
	"cmp"
	"context"
	"slices"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/request"
)

// reservedForAuthors is how many of wire.MaxNamedKeys are reserved for authors who have none yet.
const reservedForAuthors = 200

// report collects the result of a rewrite. It names the keys and the writes that they replace, so
// that the user notices a colleague's work among them.
type report struct {
	// newest is the state at the first planned write, from which the replaced writes are named.
	newest request.View

	chunks, created, updated, deleted, unchanged, withheld, conflicts uint64
	skipped, extra                                                    leftKeys
	// named has keys that are written, or would be without dryRun and allOrNothing.
	named, namedConflicts namedKeys
	// earlierNamed has the places in named of the keys that an earlier attempt has written.
	earlierNamed []int
	// locked is set if a skipped key is held by a session. The other skipped keys withhold nothing,
	// because their old values were only meant to last as long as a TTL or a session.
	locked bool
	// historyExcluded is as in client.ApplyResult.
	historyExcluded bool
	// unparsable counts the conflicts whose merged value has failed the syntax check.
	unparsable uint64
	// applied counts the written keys that are in the log, and earlier those of an earlier attempt.
	applied, earlier uint64
	// ownChanges and earlierChanges name the changes with these keys. last is their newest part.
	ownChanges, earlierChanges []uint64
	last                       uint64
	// finished names the last earlier change that has all its parts. If this request has something
	// left to write, that change belongs to another command, such as a partial undo.
	finished uint64
}

func (r *report) close() {
	if r.newest != nil {
		r.newest.Close()
	}
}

// written returns the number of keys that are written, or that a dry run would write.
func (r *report) written() uint64 { return r.created + r.updated + r.deleted }

// count adds written keys to the result.
func (r *report) count(writes []plannedWrite) {
	for _, w := range writes {
		r.named.add(r.newest, w.op.Key, wire.KeyChange{Kind: w.kind, Merged: w.merged}, w.replaced)
		switch w.kind {
		case wire.KeyDeleted:
			r.deleted++
		case wire.KeyCreated:
			r.created++
		default:
			r.updated++
		}
	}
}

// withhold takes back the counts of the keys that a conflict or a lock keeps from being written.
func (r *report) withhold() {
	r.withheld = r.written() - r.applied
	if r.withheld > 0 {
		r.unchanged += r.earlier
		r.created, r.updated, r.deleted, r.earlier = 0, 0, 0, 0
		for _, i := range slices.Backward(r.earlierNamed) {
			r.named.list = slices.Delete(r.named.list, i, i+1)
		}
	}
}

// addOwn adds a transaction of this request, which has the index part and belongs to change.
func (r *report) addOwn(writes []plannedWrite, change, part uint64) {
	r.ownChanges = slices.Compact(append(r.ownChanges, change))
	r.addApplied(writes, part)
}

// addEarlier counts the keys of an earlier attempt as written, and no longer as unchanged.
func (r *report) addEarlier(e *earlierAttempt) {
	r.unchanged -= uint64(len(e.writes))
	r.earlier += uint64(len(e.writes))
	r.earlierChanges = append(r.earlierChanges, e.change)
	first := len(r.named.list)
	r.addApplied(e.writes, e.last)
	for i := first; i < len(r.named.list); i++ {
		r.earlierNamed = append(r.earlierNamed, i)
	}
}

func (r *report) addApplied(writes []plannedWrite, part uint64) {
	r.count(writes)
	r.applied += uint64(len(writes))
	r.last = max(r.last, part)
}

// changes returns the indexes for the result.
func (r *report) changes() wire.Written {
	names := slices.Concat(r.ownChanges, r.earlierChanges)
	if len(r.ownChanges) > 0 {
		names = slices.DeleteFunc(names, func(name uint64) bool { return name == r.finished })
	}
	if len(names) == 0 {
		return wire.Written{}
	}
	slices.Sort(names)
	return wire.Written{FirstIndex: names[0], LastIndex: r.last, Indexes: slices.Compact(names)}
}

// addConflict counts a key that has changed since the compared state, and names its last change in
// the newest state. notMerged is the reason why a merge was refused, if any.
func (r *report) addConflict(ctx context.Context, newest request.View, since Difference, notMerged string) error {
	r.conflicts++
	if r.conflicts > wire.MaxLeftKeys {
		return nil
	}
	last, err := newestVersion(ctx, newest, since.Key)
	if err != nil {
		return err
	}
	r.namedConflicts.add(newest, since.Key, wire.KeyChange{Kind: since.Kind(), NotMerged: notMerged}, last)
	return nil
}

// leftKeys counts keys that differ from the wanted state and are not written, and names the first.
type leftKeys struct {
	count uint64
	names []wire.EncodedKey
}

func (l *leftKeys) add(key []byte) {
	l.count++
	if l.count <= wire.MaxLeftKeys {
		l.names = append(l.names, wire.KeyOf(key))
	}
}

// namedKeys collects the keys for a result.
type namedKeys struct {
	list      []wire.KeyChange
	perAuthor map[string]int
}

// add names a key, unless a bound is reached. It completes change with last, which is a change of
// the key up to v.
func (n *namedKeys) add(v request.View, key []byte, change wire.KeyChange, last Version) {
	own := n.perAuthor[last.Author]
	free := wire.MaxNamedKeys - len(n.list)
	if free == 0 || own == wire.MaxNamedPerAuthor || (own > 0 && free <= reservedForAuthors) {
		return
	}
	if n.perAuthor == nil {
		n.perAuthor = map[string]int{}
	}
	n.perAuthor[last.Author]++
	change.EncodedKey = wire.KeyOf(key)
	change.Author = last.Author
	if !last.Time.IsZero() {
		change.Time = wire.FormatTime(last.Time)
	}
	_ = last.readAnnotation(v) // a missing message must not fail a write that has succeeded
	change.Message = last.Message
	change.Undoes = last.Undoes
	change.Index = cmp.Or(last.Change, last.Index)
	n.list = append(n.list, change)
}
