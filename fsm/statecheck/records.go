package statecheck

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
)

// The records that clients create. They are validated like the commands that write them.

func checkKV(c *checker, r snapshot.Record, key []byte, _ proto.Message) error {
	kv, err := keys.DecodeKV(r.Value)
	if err != nil {
		return err
	}
	c.keys++
	switch {
	case !keys.IsCanonical(r.Value, kv):
		return errors.New("its fields are not in the canonical encoding")
	case len(kv.Value) > keys.MaxValueLen:
		return fmt.Errorf("a value of %d bytes, at most %d", len(kv.Value), keys.MaxValueLen)
	case len(kv.Author) > acl.MaxNameLen:
		return fmt.Errorf("an author of %d bytes, at most %d", len(kv.Author), acl.MaxNameLen)
	case kv.LockIndex > r.Version:
		return fmt.Errorf("it was locked at %d and written at %d", kv.LockIndex, r.Version)
	case kv.Deadline < 0:
		return fmt.Errorf("invalid deadline %d", kv.Deadline)
	case kv.Deadline > 0:
		c.take(&c.deadlines.balance, c.item(uint64(kv.Deadline), r.Key))
	}
	if len(kv.Session) > 0 {
		c.add(&c.locks.balance, c.item(0, []byte(kv.Session), []byte("/"), key))
	}
	if err := keys.CheckKey(key); err != nil {
		return err
	}
	return checkIndexes(r, kv.CreateIndex, kv.ModifyIndex)
}

func checkService(c *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	s := m.(*record.Service)
	c.services++
	set := s.Definition()
	for i, check := range s.Checks {
		set.Checks[i].Status = 0 // the command may have had none, and the size is limited
		if err := checkState(r, check); err != nil {
			return err
		}
	}
	if err := command.Validate(command.Type_TYPE_SERVICE_SET, set); err != nil {
		return err
	}
	if !bytes.Equal(r.Key, keys.ServiceKey(s.Name, s.Id)) {
		return errOtherKey
	}
	if s.Ttl > 0 {
		c.add(&c.leases, r.Key)
	}
	return checkIndexes(r, s.CreateIndex, s.ModifyIndex)
}

// errOtherKey: a record does not match its key.
var errOtherKey = errors.New("the record does not match its key")

func checkNodeCheck(_ *checker, r snapshot.Record, rest []byte, m proto.Message) error {
	check := m.(*record.Check)
	node, _, _ := bytes.Cut(rest, []byte("/"))
	set := &command.CheckSet{Node: string(node), Check: check.Definition()}
	if err := command.Validate(command.Type_TYPE_CHECK_SET, set); err != nil {
		return err
	}
	if !bytes.Equal(r.Key, keys.NodeCheckKey(string(node), check.Id)) {
		return errOtherKey
	}
	return checkState(r, check)
}

// checkState checks the state of a check.
func checkState(r snapshot.Record, c *record.Check) error {
	switch {
	case c.Status < record.Status_PASSING || c.Status > record.Status_CRITICAL:
		return fmt.Errorf("the check %q has the unknown status %d", c.Id, c.Status)
	case len(c.Output) > command.MaxCheckOutput:
		return fmt.Errorf("the check %q has an output of %d bytes, at most %d",
			c.Id, len(c.Output), command.MaxCheckOutput)
	}
	return checkIndexes(r, c.CreateIndex, c.ModifyIndex)
}

func checkSession(c *checker, r snapshot.Record, id []byte, m proto.Message) error {
	s := m.(*record.Session)
	create := &command.SessionCreate{
		Id:            s.Id,
		Name:          s.Name,
		Node:          s.Node,
		Ttl:           s.Ttl,
		Behavior:      command.SessionCreate_Behavior(s.Behavior),
		LockDelay:     s.LockDelay,
		NodeChecks:    s.NodeChecks,
		ServiceChecks: s.ServiceChecks,
		Grace:         s.Grace,
	}
	if err := command.Validate(command.Type_TYPE_SESSION_CREATE, create); err != nil {
		return err
	}
	switch {
	case s.Id != string(id):
		return errOtherKey
	case len(s.Owner) > acl.MaxNameLen:
		return fmt.Errorf("an owner of %d bytes, at most %d", len(s.Owner), acl.MaxNameLen)
	case s.Held > command.MaxSessionKeys:
		return fmt.Errorf("it holds %d keys, at most %d", s.Held, command.MaxSessionKeys)
	}
	c.locks.counted += s.Held // may be too high after the deletion of a prefix
	if s.Ttl > 0 || s.Ending {
		c.add(&c.leases, r.Key)
	}
	return checkIndexes(r, s.CreateIndex, s.ModifyIndex)
}

func checkHeld(c *checker, r snapshot.Record, rest []byte, _ proto.Message) error {
	_, key, ok := bytes.Cut(rest, []byte("/"))
	if !ok || len(r.Value) > 1 {
		return errors.New("its key does not name a session and a key")
	}
	c.locks.held++
	c.take(&c.locks.balance, c.item(0, rest))
	return keys.CheckKey(key)
}

func checkDeletions(_ *checker, r snapshot.Record, _ []byte, _ proto.Message) error {
	var newest uint64
	if err := keys.DecodeDeletions(r.Value, func(d keys.Deletion) { newest = max(newest, d.Index) }); err != nil {
		return err
	}
	if newest > r.Version || len(r.Value) > keys.MaxDeletionsLen {
		return fmt.Errorf("it has %d bytes and a deletion at %d, and was written at %d",
			len(r.Value), newest, r.Version)
	}
	return nil
}

func checkTime(c *checker, _ snapshot.Record, _ []byte, m proto.Message) error {
	t := m.(*record.Time)
	c.time.Now = t.Now
	for q := range keys.DueQueues {
		swept := *q.Swept(t)
		*q.Swept(&c.time) = swept
		if limit := maxTime(c.now); swept < 0 || t.Now < swept || t.Now > limit {
			return fmt.Errorf("invalid cluster time %v with deadlines expired up to %v; the limit is %v",
				time.Duration(t.Now), time.Duration(swept), time.Duration(limit))
		}
	}
	return nil
}

func checkLease(c *checker, _ snapshot.Record, subject []byte, m proto.Message) error {
	of, ok := keys.ParseSubject(subject)
	if !ok || of.Key != nil || of.Marker || of.IdempotencyQueue {
		return errors.New("it is the lease of a record that cannot have one")
	}
	if of.Check == "" {
		c.take(&c.leases, subject)
	}
	l := m.(*record.Lease)
	if (l.Output != nil && of.Check == "") || len(l.GetOutput()) > command.MaxCheckOutput {
		return errors.New("it has the output of a check, but its subject is not a check")
	}
	return c.ends(subject, l)
}

func checkGone(c *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	name, id, ok := keys.GoneName(r.Key)
	if !ok || name != keys.Fold(name) {
		return errors.New("its key names no instance")
	}
	if err := errors.Join(keys.CheckName(name), keys.CheckID(id)); err != nil {
		return err
	}
	return c.ends(r.Key, m.(*record.Lease))
}

func checkDelay(c *checker, r snapshot.Record, key []byte, m proto.Message) error {
	l := m.(*record.Lease)
	if len(key) == 0 { // the delay of a prefix, which may be empty
		key = l.Prefix
	}
	if err := keys.CheckKey(key); err != nil && len(key) > 0 {
		return err
	}
	return c.ends(r.Key, l)
}

// ends adds a lease's entry in the index of deadlines.
func (c *checker) ends(subject []byte, l *record.Lease) error {
	if l.Indexed <= 0 || l.Deadline < l.Indexed {
		return fmt.Errorf("its deadline is %v, before its entry in the index of deadlines at %v",
			time.Duration(l.Deadline), time.Duration(l.Indexed))
	}
	c.deadlines.latest = max(c.deadlines.latest, l.Deadline)
	c.take(&c.deadlines.balance, c.item(uint64(l.Indexed), subject))
	return nil
}

func checkDue(c *checker, r snapshot.Record, _ []byte, _ proto.Message) error {
	deadline, subject, ok := keys.DueAt(r.Key)
	if ok {
		_, ok = keys.ParseSubject(subject)
	}
	q := keys.DueQueueOf(subject)
	if !ok || !q.Has(r.Key) || deadline == 0 || len(r.Value) > 1 {
		return errors.New("its key is not a deadline")
	}
	if c.deadlines.earliest[q] == 0 {
		c.deadlines.earliest[q] = deadline // each queue is in order
	}
	c.deadlines.latest = max(c.deadlines.latest, deadline)
	c.add(&c.deadlines.balance, c.item(uint64(deadline), subject))
	return nil
}
