package fsm

import (
	"cmp"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

// Checks of an instance are part of its record, so a watch of the service reports their
// changes. Checks of a node are records of their own. A check with a TTL has a lease
// from an update until it expires.

// ttlOutput is the output of a check that was not updated in time.
const ttlOutput = "TTL expired"

// newCheck returns the record of a check that this entry registers.
func newCheck(tx *entryTx, m *record.Check) *record.Check {
	c := m.Definition()
	c.Status = cmp.Or(c.Status, record.Status_CRITICAL)
	c.CreateIndex, c.ModifyIndex = tx.Index(), tx.Index()
	c.Time = tx.stamp.Wall
	return c
}

// continueCheck gives c the state of the check that it replaces.
func continueCheck(tx *entryTx, subject []byte, have, c *record.Check) error {
	c.CopyState(have)
	if c.Ttl == 0 && have.Id != c.Id {
		return tx.DropLease(subject) // the lease of another check that had this id
	}
	if c.Ttl == have.Ttl {
		return nil
	}
	_, found, err := tx.Lease(subject)
	if err != nil || !found {
		return err
	}
	return tx.lease(subject, c.Ttl)
}

func findCheck(checks []*record.Check, id string) (*record.Check, bool) {
	for _, c := range checks {
		if c.Id == id {
			return c, true
		}
	}
	return nil, false
}

// startCheck gives a new check its lease and removes the lease of an earlier check
// with the same id. A check that starts as critical needs no lease.
func startCheck(tx *entryTx, subject []byte, c *record.Check) error {
	if err := tx.DropLease(subject); err != nil {
		return err
	}
	if c.Ttl == 0 || c.Status == record.Status_CRITICAL {
		return nil
	}
	return tx.lease(subject, c.Ttl)
}

func dropCheckLease(tx *entryTx, name, id string, c *record.Check) error {
	if c.Ttl == 0 {
		return nil
	}
	subject := keys.InstanceCheckSubject(name, id, c.Id)
	tx.work.add(0, len(subject)) // it repeats the id, which the record has only once
	return tx.DropLease(subject)
}

// applyCheckSet registers or replaces a check of a node. The same definition changes
// nothing; the same kind and target keep the check's state.
func applyCheckSet(tx *entryTx, m *command.CheckSet) (*command.Result, error) {
	key := keys.NodeCheckKey(m.Node, m.Check.GetId())
	have := new(record.Check)
	found, err := tx.read(key, have)
	if err != nil {
		return nil, err
	}
	if err := ensureSharedNode(tx, m.Node); err != nil {
		return nil, err
	}
	c := newCheck(tx, m.Check)
	res := resultOf(tx, command.Result_OK)
	if found && have.SameDefinition(c) {
		res.CreateIndex = have.CreateIndex
		return res, nil
	}
	if was := registry.Previous([]*record.Check{have}, c); found && was != nil {
		err = continueCheck(tx, key, was, c)
	} else {
		err = startCheck(tx, key, c)
	}
	if err != nil {
		return nil, err
	}
	res.CreateIndex = c.CreateIndex
	return res, setRecord(tx, key, c)
}

// applyCheckDelete removes a check of a node.
func applyCheckDelete(tx *entryTx, m *command.CheckDelete) (*command.Result, error) {
	key := keys.NodeCheckKey(m.Node, m.Id)
	found, err := tx.read(key, new(record.Check))
	if err != nil {
		return nil, err
	}
	if !found {
		return resultOf(tx, command.Result_CHECK_NOT_FOUND), nil
	}
	tx.Delete(key)
	return resultOf(tx, command.Result_OK), tx.DropLease(key)
}

// applyCheckUpdate stores the result of a check. If the result is the same as
// before, it only renews the TTL.
func applyCheckUpdate(tx *entryTx, m *command.CheckUpdate) (*command.Result, error) {
	var err error
	m.Output, err = fitOutput(tx, m.Output)
	if err != nil {
		return nil, err
	}
	if m.Node != "" {
		return updateNodeCheck(tx, m)
	}
	s, found, err := readService(tx, m.Service, m.Instance)
	if err != nil {
		return nil, err
	}
	if !found {
		return noService(tx, m.Service, m.Instance)
	}
	c, found := findCheck(s.Checks, m.Id)
	if !found {
		return resultOf(tx, command.Result_CHECK_NOT_FOUND), nil
	}
	res, changed, err := updateCheck(tx, keys.InstanceCheckSubject(m.Service, m.Instance, m.Id), c, m)
	if err != nil || !changed {
		return res, err
	}
	return res, writeService(tx, s)
}

func updateNodeCheck(tx *entryTx, m *command.CheckUpdate) (*command.Result, error) {
	key, c := keys.NodeCheckKey(m.Node, m.Id), new(record.Check)
	found, err := tx.read(key, c)
	if err != nil {
		return nil, err
	}
	if !found {
		return resultOf(tx, command.Result_CHECK_NOT_FOUND), nil
	}
	res, changed, err := updateCheck(tx, key, c, m)
	if err != nil || !changed {
		return res, err
	}
	return res, setRecord(tx, key, c)
}

// updateCheck stores a result in c and renews its lease. The second result says
// whether c must be written: if only the output has changed and there is a lease,
// the output goes there, which wakes no watcher.
func updateCheck(tx *entryTx, subject []byte, c *record.Check, m *command.CheckUpdate) (*command.Result, bool, error) {
	if m.CreateIndex != 0 && m.CreateIndex != c.CreateIndex {
		return resultOf(tx, command.Result_CHECK_NOT_FOUND), false, nil
	}
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex = c.CreateIndex
	if c.Ttl == 0 {
		return res, setStatus(tx, c, m.Status, m.Output), nil
	}
	if err := tx.lease(subject, c.Ttl); err != nil {
		return nil, false, err
	}
	if c.Status == m.Status && c.Output != m.Output {
		return res, false, tx.SetOutput(subject, &m.Output)
	}
	return res, setStatus(tx, c, m.Status, m.Output), tx.SetOutput(subject, nil)
}

func setStatus(tx *entryTx, c *record.Check, status record.Status, output string) (changed bool) {
	if c.Status == status && c.Output == output {
		return false
	}
	if c.Status != status {
		c.Status, c.ModifyIndex = status, tx.Index()
		c.Time = tx.stamp.Wall
	}
	c.Output = output
	return true
}

// expireCheck makes a check critical because it was not updated in time. The check
// has no lease until its next update.
func expireCheck(tx *entryTx, subject []byte, of keys.Subject) error {
	if err := tx.DropLease(subject); err != nil {
		return err
	}
	if of.Node != "" {
		c := new(record.Check)
		found, err := tx.read(subject, c)
		if err != nil || !found || !setStatus(tx, c, record.Status_CRITICAL, ttlOutput) {
			return err
		}
		return setRecord(tx, subject, c)
	}
	s, _, err := readService(tx, of.Service, of.Instance)
	if err != nil {
		return err
	}
	tx.work.add(0, proto.Size(s))
	c, found := findCheck(s.Checks, of.Check)
	if !found || !setStatus(tx, c, record.Status_CRITICAL, ttlOutput) {
		return nil
	}
	return writeService(tx, s)
}
