package kv

import (
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/request"
)

// The result of a rewrite names its keys and the writes that it replaces, so that the user notices
// a colleague's work among them.

const (
	// maxNamedKeys bounds the keys that a result names. Each author of replaced writes gets only
	// some of them, so that one key of a colleague appears among thousands of a pipeline.
	maxNamedKeys      = 1000
	maxNamedPerAuthor = 100
	// reservedForAuthors is how many of these places are reserved for authors who have none yet.
	reservedForAuthors = 200
	// maxDeletionSearches bounds the missing keys for which a rewrite searches the history to find
	// who has deleted them.
	maxDeletionSearches = wire.MaxApplyKeys
)

// namedKeys collects the keys for a result.
type namedKeys struct {
	list      []wire.KeyChange
	perAuthor map[string]int
	searches  int
}

// replacedWrite returns the change that the write for d replaces, without its record. The index is
// 0 if it is unknown. That is usually the key's last change in the compared state. It is a later
// one if someone has written the same content since, which is no conflict.
func (w *rewriter) replacedWrite(d Difference) (Version, error) {
	if w.newest == nil {
		newest, err := w.writer.View()
		if err != nil {
			return Version{}, err
		}
		w.newest = newest
	}
	state := w.newest
	stored, err := request.OptionalKV(state, d.Key)
	if err != nil {
		return Version{}, err
	}
	if !SameContent(stored, d.Before) { // a conflict, or the write of an earlier attempt
		state, stored = w.from, d.Before
	}
	if stored != nil {
		return versionOf(stored), nil
	}
	if w.named.searches == maxDeletionSearches {
		return Version{}, nil
	}
	w.named.searches++
	return lastDeletion(w.job, state, d.Key)
}

// add names a key, unless a bound is reached. last is a change of the key up to v.
func (n *namedKeys) add(v request.View, key []byte, kind string, last Version) {
	own := n.perAuthor[last.Author]
	free := maxNamedKeys - len(n.list)
	if free == 0 || own == maxNamedPerAuthor || (own > 0 && free <= reservedForAuthors) {
		return
	}
	if n.perAuthor == nil {
		n.perAuthor = map[string]int{}
	}
	n.perAuthor[last.Author]++
	change := wire.KeyChange{EncodedKey: wire.KeyOf(key), Kind: kind, Index: last.Index, Author: last.Author}
	if !last.Time.IsZero() {
		change.Time = wire.FormatTime(last.Time)
	}
	_ = last.readAnnotation(v) // a missing message must not fail a write that has succeeded
	change.Message = last.Message
	change.Undoes = last.Undoes
	n.list = append(n.list, change)
}

// addConflict counts a key that has changed since the compared state, and names its last change in
// the newest state.
func (w *rewriter) addConflict(newest request.View, since Difference) error {
	w.conflicts++
	if w.conflicts > maxLeftKeys {
		return nil
	}
	last, err := newestVersion(w.job, newest, since.Key)
	if err != nil {
		return err
	}
	w.namedConflicts.add(newest, since.Key, since.Kind(), last)
	return nil
}
