package history

import (
	"bytes"
	"context"
	"errors"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// Noise omits a large new value, because the key's next change has it as its old value, and the
// engine has it until then. So the value is read like any other: from the state at the change's
// index. See "A value is stored once" in internal/persistence/history/DESIGN.md.

// minOmitted is the size from which a value is worth a lookup when a watch resumes, in bytes.
const minOmitted = 512

// omitValue removes a large new value from a user's key in the commit, if the change is noise.
//
// An Unchanged change keeps its value: compression removes the repetition, and the undo of a quiet
// change in the same entry reads it. So does an entry with a range tombstone, because a watch reads
// that index from the history even if it gets all later ones from memory.
func omitValue(c *changelog.Change, from *Commit) {
	if from.Format < logformat.V7 || c.Kind != changelog.Noise || c.Index == from.RangeAt || len(c.After) < minOmitted {
		return
	}
	if head, field := keys.CutValue(c.After); len(field) >= minOmitted {
		c.After, c.Omitted = head, len(field)
	}
}

// hasHead reports whether a record is the one whose value a change has omitted. The head has the
// index and the time of the write.
func hasHead(record, head []byte) bool {
	own, _ := keys.CutValue(record)
	return bytes.Equal(own, head)
}

// readOmitted returns the record with a head that the state has for a stored key. The caller may
// keep it, but must not change it. The error is a CompactedError if the next change is missing.
func (r Reader) readOmitted(key, head []byte) ([]byte, error) {
	record, _, err := r.state.Get(key)
	if err == nil && !hasHead(record, head) { // a restore has just replaced the engine
		return nil, r.h.asCompacted(&r.h.keys, changelog.Key(key), changelog.ErrMissing)
	}
	return record, err
}

// wholeAfter is changelog.Options.WholeAfter. It opens no State, which could wait for the recorder.
// The engine keeps the recorded state meanwhile, because Sync waits for the thinning. An error
// counts as a loss, so that a damaged value cannot stop the thinning.
func (h *History) wholeAfter(c *changelog.Change) []byte {
	recorded := h.Recorded()
	if present, _, err := h.engine.Record(recorded, c.Key); err == nil && hasHead(present, c.After) {
		return present
	}
	next, err := h.keys.between(c.Index, recorded).Remaining().First(c.Key)
	if err != nil || !hasHead(next.Before, c.After) {
		return nil
	}
	return next.Before
}

// lacksValue reports whether the new value of a change at the state's index is lost.
func (r Reader) lacksValue(c *changelog.Change) (bool, error) {
	if c.Omitted == 0 {
		return false, nil
	}
	_, err := r.readOmitted(c.Key, c.After)
	if errors.Is(err, ErrCompacted) {
		return true, nil
	}
	return false, err
}

// hasValues reports whether the remaining changes at the state's index that match a filter still
// have their new values. It reads nothing unless later changes are missing.
func (r Reader) hasValues(ctx context.Context, f changelog.Filter) (bool, error) {
	if r.h.keys.between(r.index, r.base).LastMissing(f) == 0 {
		return true, nil
	}
	for c, err := range r.h.keys.between(r.index-1, r.index).Remaining().Forward(ctx, f) {
		if err != nil {
			return false, err
		}
		if lacks, err := r.lacksValue(&c); err != nil || lacks {
			return false, err
		}
	}
	return true, nil
}

// openValues has, for each stored key, the place of the last change in a page that omits its value.
// Such a change is Large, and has the record's head as its Value.
type openValues map[string]int

// add appends a change to a page. It completes the key's previous change, so a busy key needs only
// one lookup for each page.
func (open openValues) add(page []Change, c *changelog.Change) []Change {
	if place, found := open[string(c.Key)]; found && hasHead(c.Before, page[place].Value) {
		page[place].Value, page[place].Large = bytes.Clone(c.Before), false
		delete(open, string(c.Key))
	}
	if c.Omitted > 0 {
		open[string(c.Key)] = len(page)
	}
	return append(page, Change{
		Index:   c.Index,
		Key:     bytes.Clone(c.Key),
		Value:   bytes.Clone(c.After),
		Deleted: c.After == nil,
		Large:   c.Omitted > 0,
	})
}

// completeValues looks up the values that a page still lacks, and returns their number.
func (h *History) completeValues(ctx context.Context, page []Change) (lookups int, err error) {
	newest, err := h.engine.Newest()
	if err != nil {
		return 0, err
	}
	defer newest.Close()
	for i := range page {
		c := &page[i]
		if !c.Large {
			continue
		}
		if err := ctx.Err(); err != nil {
			return lookups, err
		}
		state, err := newest.At(c.Index)
		if err != nil {
			return lookups, err
		}
		lookups++
		c.Value, err = h.Reader(state).readOmitted(c.Key, c.Value)
		state.Close()
		if err != nil {
			return lookups, err
		}
		c.Large = false
	}
	return lookups, nil
}
