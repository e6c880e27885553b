package fsm

import (
	"bytes"
	"cmp"
	"fmt"
	"math"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

func readService(tx *entryTx, name, id string) (*record.Service, bool, error) {
	s := new(record.Service)
	found, err := tx.read(keys.ServiceKey(name, id), s)
	return s, found, err
}

func writeService(tx *entryTx, s *record.Service) error {
	s.ModifyIndex = tx.Index()
	return setRecord(tx, keys.ServiceKey(s.Name, s.Id), s)
}

// applyServiceSet registers or replaces an instance of a service. An existing
// instance keeps its create index, and its checks keep their state (see registry.Previous).
func applyServiceSet(tx *entryTx, m *record.Service) (*command.Result, error) {
	old, found, err := readService(tx, m.Name, m.Id)
	if err != nil {
		return nil, err
	}
	if err := ensureSharedNode(tx, m.Node); err != nil {
		return nil, err
	}
	s := m.Definition()
	s.CreateIndex = tx.Index()
	if found {
		s.CreateIndex = old.CreateIndex
	} else if err := tx.DropLease(keys.GoneKey(m.Name, m.Id)); err != nil {
		return nil, err
	}
	s.Checks, err = replaceChecks(tx, m, old.Checks)
	if err != nil {
		return nil, err
	}
	key := keys.ServiceKey(m.Name, m.Id)
	switch {
	case m.Ttl > 0:
		err = tx.lease(key, m.Ttl)
	case old.Ttl > 0:
		err = tx.DropLease(key)
	}
	if err != nil {
		return nil, err
	}
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex = s.CreateIndex
	s.ModifyIndex = old.ModifyIndex
	if found && proto.Equal(s, old) {
		return res, nil // wake no watcher
	}
	return res, writeService(tx, s)
}

// replaceChecks returns the checks of a registration, with the state that they had before,
// and updates their leases.
func replaceChecks(tx *entryTx, m *record.Service, old []*record.Check) ([]*record.Check, error) {
	var checks []*record.Check
	for _, def := range m.Checks {
		check, subject := newCheck(tx, def), keys.InstanceCheckSubject(m.Name, m.Id, def.Id)
		checks = append(checks, check)
		var err error
		if have := registry.Previous(old, check); have != nil {
			err = continueCheck(tx, subject, have, check)
		} else {
			err = startCheck(tx, subject, check)
		}
		if err != nil {
			return nil, err
		}
	}
	for _, have := range old {
		if _, still := findCheck(checks, have.Id); still {
			continue // its lease was updated above
		}
		if err := dropCheckLease(tx, m.Name, m.Id, have); err != nil {
			return nil, err
		}
	}
	return checks, nil
}

// applyServiceDelete deregisters one instance of a service or all, and removes the markers of
// expired ones. It stops at the bound of one entry, and reports whether there are more.
func applyServiceDelete(tx *entryTx, m *command.ServiceDelete) (*command.Result, error) {
	if m.Failed {
		return deregisterFailed(tx, m)
	}
	live, gone := [][]byte{keys.ServiceKey(m.Name, m.Id)}, [][]byte{keys.GoneKey(m.Name, m.Id)}
	if m.Id == "" {
		const limit = command.MaxExpiriesPerTick + 1
		var err error
		live, err = keysUnder(tx, keys.ServiceInstances(m.Name), limit)
		if err != nil {
			return nil, err
		}
		gone, err = keysUnder(tx, keys.GoneInstances(m.Name), limit)
		if err != nil {
			return nil, err
		}
	}
	count, err := deregisterAll(tx, live, m.UpTo)
	if err != nil {
		return nil, err
	}
	forgotten, err := dropMarkers(tx, gone, math.MaxInt64)
	if err != nil {
		return nil, err
	}
	if count+forgotten == 0 {
		return resultOf(tx, command.Result_SERVICE_NOT_FOUND), nil
	}
	res := resultOf(tx, command.Result_OK)
	res.Count = count
	res.More = tx.work.unfinished
	if m.Id != "" && count > 0 {
		return res, forgetOldExpiries(tx, m.Name)
	}
	return res, nil
}

// forgetOldExpiries removes the markers that are older than keys.RecentlyGoneFor, if a service has
// no instance left. They would report a service as down that was stopped on purpose. Newer markers
// stay, because the last instance may have stopped for the same reason as they.
func forgetOldExpiries(tx *entryTx, name string) error {
	limit := command.MaxExpiriesPerTick/2 - tx.work.records // the rest is for other parts of a batch
	if limit <= 0 || tx.atWorkLimit() {
		return nil
	}
	gone, err := keysUnder(tx, keys.GoneInstances(name), 1)
	if err != nil || len(gone) == 0 {
		return err
	}
	live, err := keysUnder(tx, keys.ServiceInstances(name), 1)
	if err != nil || len(live) > 0 {
		return err
	}
	gone, err = keysUnder(tx, keys.GoneInstances(name), uint64(limit))
	if err != nil {
		return err
	}
	_, err = dropMarkers(tx, gone, tx.stamp.Cluster+int64(keys.GoneFor-keys.RecentlyGoneFor))
	return err
}

// dropMarkers removes the markers under stored keys whose deadline is not after dueBy, up to the
// bound of one entry.
func dropMarkers(tx *entryTx, gone [][]byte, dueBy int64) (count uint64, err error) {
	for _, stored := range gone {
		if tx.atWorkLimit() {
			tx.work.unfinished = true
			return count, nil
		}
		tx.work.add(1, 0)
		marker, found, err := tx.Lease(stored)
		if err != nil {
			return 0, err
		}
		if !found || marker.Deadline > dueBy {
			continue
		}
		if err := tx.DropLease(stored); err != nil {
			return 0, err
		}
		count++
	}
	return count, nil
}

// deregisterFailed removes an instance as if it had expired, so that its service stays visible as
// down.
func deregisterFailed(tx *entryTx, m *command.ServiceDelete) (*command.Result, error) {
	s, found, err := readService(tx, m.Name, m.Id)
	if err != nil {
		return nil, err
	}
	if !found || tx.atWorkLimit() { // the bound of one entry, as in deregisterAll
		return resultOf(tx, command.Result_SERVICE_NOT_FOUND), nil
	}
	tx.work.add(1, 0)
	res := resultOf(tx, command.Result_OK)
	res.Count = 1
	return res, replaceByMarker(tx, s, m.NodeFailure)
}

// deregisterAll removes the instances under stored keys, up to the bound of one
// entry.
func deregisterAll(tx *entryTx, live [][]byte, upTo uint64) (count uint64, err error) {
	for _, stored := range live {
		if tx.atWorkLimit() {
			tx.work.unfinished = true
			return count, nil
		}
		removed, err := deregister(tx, stored, upTo)
		if err != nil {
			return 0, err
		}
		if removed {
			count++
		}
	}
	return count, nil
}

// deregister removes the instance under a stored key, if there is one and it was created at
// upTo or before; 0 = at any time.
func deregister(tx *entryTx, stored []byte, upTo uint64) (removed bool, err error) {
	s := new(record.Service)
	found, err := tx.read(stored, s)
	if err != nil || !found {
		return false, err
	}
	tx.work.add(1, proto.Size(s))
	if upTo != 0 && s.CreateIndex > upTo {
		return false, nil
	}
	return true, removeService(tx, s)
}

// keysUnder lists the first stored keys with a prefix.
func keysUnder(tx *entryTx, prefix []byte, limit uint64) (keys [][]byte, err error) {
	if limit == 0 {
		return nil, nil
	}
	err = tx.ScanKeys(prefix, func(stored []byte) error {
		keys = append(keys, bytes.Clone(stored))
		if uint64(len(keys)) == limit {
			return mvcc.ErrStop
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("reading %q: %w", prefix, err)
	}
	return keys, nil
}

// removeService removes an instance and its dependent records.
func removeService(tx *entryTx, s *record.Service) error {
	for _, c := range s.Checks {
		if err := dropCheckLease(tx, s.Name, s.Id, c); err != nil {
			return err
		}
	}
	stored := keys.ServiceKey(s.Name, s.Id)
	tx.Delete(stored)
	if s.Ttl == 0 {
		return nil
	}
	return tx.DropLease(stored)
}

// applyHeartbeat renews the lease of an instance. The lease is a record of its
// own, so this wakes no watcher.
func applyHeartbeat(tx *entryTx, m *command.Heartbeat) (*command.Result, error) {
	s, found, err := readService(tx, m.Name, m.Id)
	if err != nil {
		return nil, err
	}
	if !found {
		return noService(tx, m.Name, m.Id)
	}
	res := resultOf(tx, command.Result_OK)
	res.CreateIndex, res.Ttl = s.CreateIndex, s.Ttl
	if s.Ttl == 0 {
		return res, nil
	}
	return res, tx.lease(keys.ServiceKey(m.Name, m.Id), s.Ttl)
}

// noService returns the result for an instance that has expired or does not exist.
func noService(tx *entryTx, name, id string) (*command.Result, error) {
	_, gone, err := tx.Lease(keys.GoneKey(name, id))
	if err != nil {
		return nil, fmt.Errorf("reading expired service: %w", err)
	}
	if gone {
		return resultOf(tx, command.Result_SERVICE_EXPIRED), nil
	}
	return resultOf(tx, command.Result_SERVICE_NOT_FOUND), nil
}

// expireService removes an instance whose TTL has passed, and leaves a marker that
// says so.
func expireService(tx *entryTx, name, id string) error {
	s, found, err := readService(tx, name, id)
	if err != nil {
		return err
	}
	if !found {
		return tx.DropLease(keys.ServiceKey(name, id))
	}
	return replaceByMarker(tx, s, 0)
}

// replaceByMarker removes an instance and marks it as expired. The marker has the time at which the
// instance stopped being healthy, so the removal does not change since when its service is down.
func replaceByMarker(tx *entryTx, s *record.Service, nodeFailure int64) error {
	tx.work.add(0, proto.Size(s))
	if err := removeService(tx, s); err != nil {
		return err
	}
	deadline, err := tx.deadline(int64(keys.GoneFor))
	if err != nil {
		return err
	}
	since := registry.Earlier(registry.CriticalSince(s.Checks), nodeFailure)
	return tx.SetMarker(keys.GoneKey(s.Name, s.Id), deadline, cmp.Or(since, tx.stamp.Wall))
}
