package mvcc

import (
	"fmt"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// A lease has the deadline of a subject, and the position of its entry in the index of deadlines.
// Each lease has exactly one entry there, at or before its deadline:
//
//	SetLease, later     rewrites the lease alone: a heartbeat is one small record
//	SetLease, earlier   moves the entry
//	the entry is due    MoveLease moves it if the deadline is later; else the lease has expired
//	DropLease           removes both
//
// A user's key has its deadline in its own record, and its entry is always at that deadline.

// Lease returns the lease of a subject; false if it has none.
func (t *Tx) Lease(subject []byte) (*record.Lease, bool, error) {
	return t.lease(keys.LeaseKey(subject))
}

func (t *Tx) lease(key []byte) (*record.Lease, bool, error) {
	l := new(record.Lease)
	found, err := keys.Read(t, key, l)
	return l, found, err
}

// SetLease sets the deadline of a subject.
func (t *Tx) SetLease(subject []byte, deadline int64) error {
	key := keys.LeaseKey(subject)
	l, found, err := t.lease(key)
	switch {
	case err != nil:
		return err
	case !found:
		l = &record.Lease{Indexed: deadline}
		t.SetDue(deadline, subject)
	case deadline < l.Indexed:
		t.DropDue(l.Indexed, subject)
		t.SetDue(deadline, subject)
		l.Indexed = deadline
	case deadline == l.Deadline:
		return nil
	}
	l.Deadline = deadline
	return t.setLease(key, l)
}

// SetOutput stores the newest output of a check with its lease; nil means that the check's record
// has it.
func (t *Tx) SetOutput(subject []byte, output *string) error {
	l, found, err := t.Lease(subject)
	if err != nil || !found || (l.Output == nil && output == nil) {
		return err
	}
	l.Output = output
	return t.setLease(keys.LeaseKey(subject), l)
}

// SetMarker writes the marker of an expired instance. deadline is in cluster time, and wall is its
// record.Lease.Time.
func (t *Tx) SetMarker(key []byte, deadline, wall int64) error {
	if err := t.DropLease(key); err != nil {
		return err
	}
	t.SetDue(deadline, key)
	return t.setLease(key, &record.Lease{Deadline: deadline, Indexed: deadline, Time: wall})
}

// MoveLease moves the entry of a renewed lease to its deadline.
func (t *Tx) MoveLease(subject []byte, l *record.Lease) error {
	t.DropDue(l.Indexed, subject)
	t.SetDue(l.Deadline, subject)
	l.Indexed = l.Deadline
	return t.setLease(keys.LeaseKey(subject), l)
}

func (t *Tx) setLease(key []byte, l *record.Lease) error {
	value, err := keys.EncodeRecord(l)
	if err != nil {
		return fmt.Errorf("lease %q: %w", key, err)
	}
	t.Set(key, value)
	return nil
}

// DropLease removes the lease of a subject, if it has one.
func (t *Tx) DropLease(subject []byte) error {
	key := keys.LeaseKey(subject)
	l, found, err := t.lease(key)
	if err != nil || !found {
		return err
	}
	t.DropDue(l.Indexed, subject)
	t.Delete(key)
	return nil
}
