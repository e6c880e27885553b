package mvcc

import (
	"bytes"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// The index of deadlines has two queues on disk: entries are added at the end and
// removed at the front, and removed ones stay as tombstones until a
// compaction. So every search has a given start and limits itself: Badger's own
// iterator would step over all tombstones up to the next live entry.

// NextDue finds the earliest entry of a queue at or after a stored key (see keys.DueQueue.From),
// in at most budget entries, deleted ones included. It returns the entry; or nil and
// the key to continue from; or nil twice if there is none.
func (v *View) NextDue(q keys.DueQueue, from []byte, budget int) (found, resume []byte, err error) {
	if v.engine == nil {
		return nil, nil, ErrClosed
	}
	defer v.db.metrics.time(opScan)(&err)
	err = endScan(v.disk.Queue(q, from, func(key []byte, alive bool) error {
		if alive {
			found = bytes.Clone(key)
			return ErrStop
		}
		budget--
		if budget <= 0 {
			resume = append(bytes.Clone(key), 0) // the next possible key
			return ErrStop
		}
		return nil
	}))
	return found, resume, err
}

// Due is an entry of the index of deadlines.
type Due struct {
	Deadline int64
	// Subject is the stored key that the deadline belongs to; see ParseSubject.
	Subject []byte
}

// Due lists the entries of a queue of deadlines from one time to another, both inclusive, as Get
// sees it: at most limit entries, the earliest first.
func (t *Tx) Due(q keys.DueQueue, from, to int64, limit int) ([]Due, error) {
	if t.u.err != nil {
		return nil, t.u.err
	}
	var due []Due
	overlay := t.overlay([]byte(keys.DuePrefix))
	for len(overlay) > 0 && bytes.Compare(overlay[0].key, q.From(from)) < 0 {
		overlay = overlay[1:]
	}
	add := func(key []byte) error {
		deadline, subject, _ := keys.DueAt(key)
		if !q.Has(key) || deadline > to || len(due) == limit {
			return ErrStop
		}
		due = append(due, Due{deadline, bytes.Clone(subject)})
		return nil
	}
	// own adds this Update's writes up to key, and reports whether it wrote key itself.
	own := func(key []byte) (bool, error) {
		for len(overlay) > 0 && (key == nil || bytes.Compare(overlay[0].key, key) <= 0) {
			c := overlay[0]
			overlay = overlay[1:]
			if c.found {
				if err := add(c.key); err != nil {
					return false, err
				}
			}
			if bytes.Equal(c.key, key) {
				return true, nil
			}
		}
		return false, nil
	}
	err := t.u.disk.Queue(q, q.From(from), func(key []byte, alive bool) error {
		if deadline, _, ok := keys.DueAt(key); !ok || deadline > to || len(due) == limit {
			return ErrStop
		}
		shown, err := own(key)
		if err != nil || shown || !alive || t.hides(key) {
			return err
		}
		return add(key)
	})
	if err := endScan(err); err != nil {
		return nil, err
	}
	_, err = own(nil) // this Update's writes after the store's last entry
	return due, endScan(err)
}

// SetDue adds a subject to the index of deadlines.
func (t *Tx) SetDue(deadline int64, subject []byte) {
	t.Set(keys.DueKey(deadline, subject), keys.EmptyRecord())
}

// DropDue removes a subject from the index of deadlines.
func (t *Tx) DropDue(deadline int64, subject []byte) { t.Delete(keys.DueKey(deadline, subject)) }

// SetHeld stores that a session holds a user's key.
func (t *Tx) SetHeld(session string, key []byte) {
	t.Set(keys.HeldKey(session, key), keys.EmptyRecord())
}

// Time returns the time record as Get reads it; all zero before the first.
func (t *Tx) Time() (*record.Time, error) {
	r := new(record.Time)
	_, err := keys.Read(t, keys.TimeKey(), r)
	return r, err
}

// SetTime writes the time record.
func (t *Tx) SetTime(r *record.Time) error {
	value, err := keys.EncodeRecord(r)
	if err != nil {
		return err
	}
	t.Set(keys.TimeKey(), value)
	return nil
}

// Time returns the newest cluster time that an entry used, in nanoseconds since the cluster began.
// Records with an earlier deadline are due, and a later tick removes them.
func (v *View) Time() (int64, error) {
	if v.isPast() { // the record of the time has no history
		annotation, _, err := v.past().NearestAnnotation()
		return annotation.GetClusterTime(), err
	}
	t, err := v.time()
	return t.GetNow(), err
}

// Swept returns the cluster time up to which, inclusive, a queue of deadlines is empty.
func (v *View) Swept(q keys.DueQueue) (int64, error) {
	t, err := v.time()
	return *q.Swept(t), err
}

func (v *View) time() (*record.Time, error) {
	t := new(record.Time)
	_, err := keys.Read(v, keys.TimeKey(), t)
	return t, err
}
