package keys

import (
	"bytes"
	"encoding/binary"
	"math"

	"github.com/neogan74/konsul/internal/persistence/record"
)

// DueQueue is a part of the index of deadlines, ordered by time. Users' keys have their own,
// because a client can make millions of them expire at once, and a failed service or a lost session
// must not wait behind them. The queue is the highest bit of the deadline in a stored key.
type DueQueue uint8

const (
	// DueLeases has all subjects except users' keys.
	DueLeases DueQueue = iota
	// DueKeys has users' keys.
	DueKeys
	// DueQueues is the number of queues.
	DueQueues
)

// DueQueueOf returns the queue of a subject.
func DueQueueOf(subject []byte) DueQueue {
	if _, ok := UserKey(subject); ok {
		return DueKeys
	}
	return DueLeases
}

// From returns the stored key at which the entries of a deadline begin.
func (q DueQueue) From(deadline int64) []byte { return q.key(deadline, nil) }

// Has reports whether a stored key is in the queue.
func (q DueQueue) Has(stored []byte) bool {
	rest, ok := bytes.CutPrefix(stored, []byte(DuePrefix))
	return ok && len(rest) >= 8 && DueQueue(rest[0]>>7) == q
}

// Swept returns the field of t with the time up to which the queue is empty.
func (q DueQueue) Swept(t *record.Time) *int64 {
	if q == DueKeys {
		return &t.SweptKeys
	}
	return &t.Swept
}

func (q DueQueue) key(deadline int64, subject []byte) []byte {
	b := make([]byte, 0, len(DuePrefix)+8+len(subject))
	b = append(b, DuePrefix...)
	b = binary.BigEndian.AppendUint64(b, uint64(q)<<63|uint64(max(deadline, 0)))
	return append(b, subject...)
}

// DueKey returns the stored key of a subject's entry in the index of deadlines.
func DueKey(deadline int64, subject []byte) []byte { return DueQueueOf(subject).key(deadline, subject) }

// DueAt is the inverse of DueKey. The subject shares memory with stored.
func DueAt(stored []byte) (deadline int64, subject []byte, ok bool) {
	rest, ok := bytes.CutPrefix(stored, []byte(DuePrefix))
	if !ok || len(rest) < 8 {
		return 0, nil, false
	}
	return int64(binary.BigEndian.Uint64(rest) & math.MaxInt64), rest[8:], true
}
