package fsm

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
)

// The deadlines of a backup count from the cluster time at which it was taken, which may be far
// before or after the time of this cluster. A restore keeps the cluster's time and shifts these
// deadlines, so that each record has the time left that it had in the backup.

// backupTimes passes the records of a backup on, and notes the times that a restore needs before it
// reads the first record again. Each is 0 if the backup has none.
type backupTimes struct {
	snapshot.Source
	now               int64 // the cluster time of the backup
	earliest          int64 // the earliest entry in its index of deadlines
	locksDelayedUntil int64 // of its record.Reset
}

// Next implements snapshot.Source.
func (b *backupTimes) Next() (snapshot.Record, error) {
	r, err := b.Source.Next()
	if err != nil {
		return r, err
	}
	kind, _ := keys.KindOf(r.Key)
	switch kind {
	case keys.KindDue:
		deadline, _, _ := keys.DueAt(r.Key)
		b.earliest = min(cmp.Or(b.earliest, deadline), deadline)
	case keys.KindTime:
		var t record.Time
		err = keys.DecodeAt(r.Key, r.Value, &t)
		b.now = t.Now
	case keys.KindReset:
		var reset record.Reset
		err = keys.DecodeAt(r.Key, r.Value, &reset)
		b.locksDelayedUntil = reset.LocksDelayedUntil
	}
	if err != nil {
		return r, fmt.Errorf("%w: %w", snapshot.ErrCorrupt, err)
	}
	return r, nil
}

// offsetTo returns the nanoseconds to add to the backup's deadlines for a restore at now.
//
// The index of deadlines has only positive times, and must keep its order. So if an entry was
// overdue by 3 s and the cluster is 1 s old, all deadlines get 2 s more.
func (b *backupTimes) offsetTo(now int64) int64 {
	return max(now-b.now, 1-b.earliest)
}

// maxRefreshedBytes bounds the keys whose present deadlines a restore keeps, because it sorts their
// entries for the index of deadlines in memory. They count like the keys of maxDelayBytes. It is a
// constant of the format.
const maxRefreshedBytes = 16 << 20

// shifted is a backup whose deadlines are in the time of this cluster.
type shifted struct {
	snapshot.Source
	offset  int64
	present *mvcc.View // the state before the restore

	// refreshed has the stored keys that keep their present deadline. moved has their new entries
	// for the index of deadlines, which follows all keys in a backup.
	refreshed      map[string]bool
	refreshedBytes int
	moved          []snapshot.Record
	sorted         bool

	// If waiting is set, next and err are a result of the backup that Next has not returned yet.
	waiting bool
	next    snapshot.Record
	err     error
}

// Next implements snapshot.Source. It merges the moved entries into the backup's records.
func (s *shifted) Next() (snapshot.Record, error) {
	if !s.waiting {
		s.next, s.err = s.read()
	}
	s.waiting = s.movedIsNext()
	if !s.waiting {
		return s.next, s.err
	}
	r := s.moved[0]
	s.moved = s.moved[1:]
	return r, nil
}

func (s *shifted) movedIsNext() bool {
	if !s.sorted || len(s.moved) == 0 {
		return false
	}
	if s.err != nil {
		return errors.Is(s.err, io.EOF)
	}
	return bytes.Compare(s.moved[0].Key, s.next.Key) < 0
}

// read returns the next record of the backup, without the old entries of refreshed keys.
func (s *shifted) read() (snapshot.Record, error) {
	for {
		r, err := s.Source.Next()
		if err != nil {
			return r, err
		}
		kind, _ := keys.KindOf(r.Key)
		if kind != keys.KindDue {
			return s.shiftValue(kind, r)
		}
		if !s.sorted {
			slices.SortFunc(s.moved, func(a, b snapshot.Record) int { return bytes.Compare(a.Key, b.Key) })
			s.sorted = true
		}
		deadline, subject, _ := keys.DueAt(r.Key)
		if !s.refreshed[string(subject)] {
			r.Key = keys.DueKey(s.shift(deadline), subject)
			return r, nil
		}
	}
}

// shiftValue shifts the deadline in a record, if it has one.
func (s *shifted) shiftValue(kind keys.Kind, r snapshot.Record) (snapshot.Record, error) {
	switch kind {
	case keys.KindKV:
		return s.shiftKey(r)
	case keys.KindLease, keys.KindGone, keys.KindDelay, keys.KindRevoked:
		return s.shiftLease(r)
	case keys.KindACLToken:
		return rewrite(r, new(record.AclToken), func(t *record.AclToken) { t.Deadline = s.shift(t.Deadline) })
	case keys.KindIdempotencyQueue:
		return rewrite(r, new(record.IdempotencyQueue), func(q *record.IdempotencyQueue) {
			q.Deadline = s.shift(q.Deadline)
		})
	case keys.KindIdempotencyWindow:
		return rewrite(r, new(record.IdempotencyWindow), func(w *record.IdempotencyWindow) { w.Due = s.shift(w.Due) })
	default:
		return r, nil
	}
}

// shift returns a deadline of the backup in the time of this cluster. 0 means never, and stays.
func (s *shifted) shift(deadline int64) int64 {
	if deadline == 0 {
		return 0
	}
	return max(deadline+s.offset, 1) // an idempotency result may be older than the index's first entry
}

// shiftKey shifts the deadline of a key, and keeps its present deadline if that is later. Programs
// use such a key as a lock, and rely on it for a whole TTL after each write.
func (s *shifted) shiftKey(r snapshot.Record) (snapshot.Record, error) {
	saved, err := keys.DecodeKV(r.Value)
	if err != nil || saved.Deadline == 0 {
		return r, err
	}
	var present record.KV
	if _, err := keys.Read(s.present, r.Key, &present); err != nil {
		return r, err
	}
	deadline := s.shift(saved.Deadline)
	if present.Deadline > deadline && s.refreshedBytes < maxRefreshedBytes {
		deadline = present.Deadline
		s.refreshed[string(r.Key)] = true
		s.refreshedBytes += len(r.Key) + delayOverhead
		s.moved = append(s.moved, snapshot.Record{
			Key:     keys.DueKey(deadline, r.Key),
			Version: r.Version,
			Value:   keys.EmptyRecord(),
		})
	}
	return rewrite(r, new(record.KV), func(kv *record.KV) { kv.Deadline = deadline })
}

// shiftLease shifts a lease, and keeps its present deadline if that is later. A client that has
// just renewed a session relies on its locks for a whole TTL, even if the session had only a second
// left in the backup.
func (s *shifted) shiftLease(r snapshot.Record) (snapshot.Record, error) {
	var present record.Lease
	if _, err := keys.Read(s.present, r.Key, &present); err != nil {
		return r, err
	}
	return rewrite(r, new(record.Lease), func(l *record.Lease) {
		l.Deadline = max(s.shift(l.Deadline), present.Deadline)
		l.Indexed = s.shift(l.Indexed)
	})
}

// rewrite decodes the value of r into m, and returns r with the value that change makes of it.
func rewrite[M proto.Message](r snapshot.Record, m M, change func(M)) (snapshot.Record, error) {
	err := keys.DecodeAt(r.Key, r.Value, m)
	if err != nil {
		return r, err
	}
	change(m)
	r.Value, err = keys.EncodeRecord(m)
	return r, err
}
