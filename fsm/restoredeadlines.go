package fsm

import (
	"fmt"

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
	earliest          int64 // the first entry in its index of deadlines
	locksDelayedUntil int64 // of its record.Reset
}

// Next implements snapshot.Source.
func (b *backupTimes) Next() (snapshot.Record, error) {
	r, err := b.Source.Next()
	if err != nil {
		return r, err
	}
	kind, _ := keys.KindOf(r.Key)
	switch {
	case kind == keys.KindDue && b.earliest == 0:
		b.earliest, _, _ = keys.DueAt(r.Key)
	case kind == keys.KindTime:
		var t record.Time
		err = keys.DecodeAt(r.Key, r.Value, &t)
		b.now = t.Now
	case kind == keys.KindReset:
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

// shifted is a backup whose deadlines are in the time of this cluster.
type shifted struct {
	snapshot.Source
	offset  int64
	present *mvcc.View // the state before the restore
}

// Next implements snapshot.Source.
func (s *shifted) Next() (snapshot.Record, error) {
	r, err := s.Source.Next()
	if err != nil {
		return r, err
	}
	kind, _ := keys.KindOf(r.Key)
	switch kind {
	case keys.KindDue:
		deadline, subject, _ := keys.DueAt(r.Key)
		r.Key = keys.DueKey(s.shift(deadline), subject)
		return r, nil
	case keys.KindKV:
		fields, err := keys.ReadKV(r.Value) // most keys have no deadline, and need no decoding
		if err != nil || fields.Deadline == 0 {
			return r, err
		}
		return rewrite(r, new(record.KV), func(kv *record.KV) { kv.Deadline = s.shift(kv.Deadline) })
	case keys.KindLease, keys.KindGone, keys.KindDelay:
		return s.shiftLease(r)
	case keys.KindACLToken:
		return rewrite(r, new(record.AclToken), func(t *record.AclToken) { t.Deadline = s.shift(t.Deadline) })
	case keys.KindIdempotencyQueue:
		return rewrite(r, new(record.IdempotencyQueue), func(q *record.IdempotencyQueue) { q.Deadline = s.shift(q.Deadline) })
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
