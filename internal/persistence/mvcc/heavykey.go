package mvcc

import (
	"bytes"
	"sync/atomic"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// heavyKey finds the key that gets most of the written bytes, if there is one. All keys share the
// history's part of the disk, so the operator must know which one uses it up.
//
// It is the majority vote of Boyer and Moore, weighted by bytes: a write of the candidate adds to
// its lead, and any other write takes from it. That needs no counter for each key.
type heavyKey struct {
	// Only the state machine uses these.
	candidate     []byte
	lead, written int64

	// winner is the result of the last complete round; nil if no key had a clear lead.
	winner atomic.Pointer[[]byte]
	// limiting is the winner while the history is too short for lack of space; otherwise it is nil.
	limiting atomic.Pointer[[]byte]
}

// add counts a write of size bytes. A round ends after roundBytes.
func (h *heavyKey) add(key []byte, size, roundBytes int64) {
	switch {
	case bytes.Equal(key, h.candidate):
		h.lead += size
	case size <= h.lead:
		h.lead -= size
	default:
		h.candidate = append(h.candidate[:0], key...)
		h.lead = size - h.lead
	}
	h.written += size
	if h.written < roundBytes {
		return
	}
	var winner *[]byte
	if h.lead > h.written/4 {
		winner = new(bytes.Clone(h.candidate))
	}
	h.winner.Store(winner)
	h.lead, h.written = 0, 0
}

// reportHeavyKey names the heavy key in the log and in History while tooShort is set: the limit in
// bytes cuts the history below its minimum age.
func (db *DB) reportHeavyKey(eng *engineDir, tooShort bool) {
	var key *[]byte
	if tooShort {
		key = eng.heavy.winner.Load()
	}
	previous := eng.heavy.limiting.Swap(key)
	if key != nil && (previous == nil || !bytes.Equal(*previous, *key)) {
		db.log.Warn("shortening the history of all keys, because one record fills its share of the disk: write it less often, or raise persistence.history_share",
			"record", keys.Describe(*key), "limit_bytes", db.historyLimit(eng))
	}
}
