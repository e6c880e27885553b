package kv

import (
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

// The result of a rewrite names its keys and the writes that it replaces, so that the user notices
// a colleague's work among them.

const (
	// maxNamedKeys bounds the keys that a result names. Each author of replaced writes has its own
	// share, so that one key of a colleague appears among thousands of a pipeline.
	maxNamedKeys      = 1000
	maxNamedPerAuthor = 100
	// maxDeletionSearches bounds the missing keys for which a rewrite searches the history to learn
	// who has deleted them.
	maxDeletionSearches = wire.MaxApplyKeys
)

// namedKeys collects the keys for a result.
type namedKeys struct {
	list      []wire.KeyChange
	perAuthor map[string]int
	searches  int
}

// replacedWrite returns the last change of a key in the compared state, without its record. The
// index is 0 if it is unknown.
func (w *rewriter) replacedWrite(d Difference) (Version, error) {
	if d.Before != nil {
		return Version{Index: d.Before.ModifyIndex, Time: record.WallTime(d.Before.Time), Author: d.Before.Author}, nil
	}
	if w.named.searches == maxDeletionSearches {
		return Version{}, nil
	}
	w.named.searches++
	return lastDeletion(w.job, w.from, d.Key)
}

// add names a key, unless a bound is reached. last is the key's last change in v.
func (n *namedKeys) add(v request.View, key []byte, kind string, last Version) {
	if len(n.list) == maxNamedKeys || n.perAuthor[last.Author] == maxNamedPerAuthor {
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
	if last.Index > 0 {
		label, _ := v.Label(last.Index) // a missing message must not fail a write that has succeeded
		change.Message = label.GetMessage()
		change.Undoes = label.GetUndoes()
	}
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
