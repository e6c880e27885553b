package watches

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/request"
)

const (
	// A page of the search for the instances of nodes ends when it has found or read so many bytes.
	pageFoundBytes = 64 << 10
	pageReadBytes  = 4 << 20
	// maxListed bounds the keys that a page takes from the index by node.
	maxListed = 4096
	// maxKnownNodes is the number of statuses that a watch keeps from one index to the next.
	maxKnownNodes = 1024
)

// nodeHealth turns a subscription to instances and nodes into one to instances. Their events get
// the status of their node, and a node that fails or recovers causes an event for each instance
// that depends on it. It relies on the order of stored keys: within an index, the events of nodes
// precede those of instances.
type nodeHealth struct {
	request.Subscription
	w *Watch

	// queue is the rest of the subscription's last result, which is complete up to received.
	queue    []fsm.Event
	received uint64

	// index is that of the last event that has left the queue, and known has statuses of nodes
	// after that event.
	index uint64
	known map[string]record.Status
	// switched has the nodes that have failed or recovered at index, until the search for their
	// instances has ended. next is the stored key at which it continues.
	switched map[string]record.Status
	next     []byte
}

func withNodeHealth(w *Watch, sub request.Subscription) *nodeHealth {
	return &nodeHealth{
		Subscription: sub,
		w:            w,
		known:        map[string]record.Status{},
		switched:     map[string]record.Status{},
	}
}

// dependency returns the node on which the health of an instance depends. s may be nil.
func dependency(s *record.Service) (node string, ok bool) {
	return keys.Fold(s.GetNode()), s.GetDependsOnNode() && s.GetNode() != ""
}

// Next does a bounded part of the work, so it may return no events.
func (h *nodeHealth) Next(ctx context.Context) (events []fsm.Event, complete uint64, err error) {
	if len(h.queue) == 0 && len(h.switched) == 0 {
		h.queue, h.received, err = h.Subscription.Next(ctx)
	} else {
		err = ctx.Err()
	}
	switch {
	case err != nil:
		return nil, 0, err
	case len(h.switched) > 0:
		events, err = h.searchPage()
	case len(h.queue) > 0 && h.queue[0].Node != "":
		err = h.takeNodes()
	default:
		events, err = h.takeInstances()
	}
	if err != nil { // a read fails if the state was replaced, and the subscription has the reason
		return nil, 0, cmp.Or(h.Err(), err)
	}
	return events, h.limit(h.received), nil
}

// Progress implements request.Subscription.
func (h *nodeHealth) Progress() uint64 { return h.limit(h.Subscription.Progress()) }

// limit lowers a complete index of the subscription to one whose events Next has returned.
func (h *nodeHealth) limit(complete uint64) uint64 {
	switch {
	case len(h.switched) > 0:
		return min(complete, h.index-1)
	case len(h.queue) > 0:
		return min(complete, h.queue[0].Index-1)
	}
	return complete
}

func (h *nodeHealth) moveTo(index uint64) {
	if index != h.index && len(h.known) > maxKnownNodes {
		clear(h.known)
	}
	h.index = index
}

// takeInstances returns the events of the queue up to the first one of a node.
func (h *nodeHealth) takeInstances() (events []fsm.Event, err error) {
	n := slices.IndexFunc(h.queue, func(e fsm.Event) bool { return e.Node != "" })
	if n < 0 {
		events, h.queue = h.queue, nil
	} else {
		events, h.queue = h.queue[:n:n], h.queue[n:]
	}
	for i := range events {
		e := &events[i]
		h.moveTo(e.Index)
		if node, ok := dependency(e.Service); ok {
			e.NodeStatus, err = h.status(node, e.Index)
			if err != nil {
				return nil, err
			}
		}
	}
	return events, nil
}

// takeNodes removes the events of nodes at the next index from the queue, and sets switched.
func (h *nodeHealth) takeNodes() error {
	h.moveTo(h.queue[0].Index)
	for ; len(h.queue) > 0 && h.queue[0].Index == h.index && h.queue[0].Node != ""; h.queue = h.queue[1:] {
		node := h.queue[0].Node
		before, err := h.status(node, h.index-1)
		if err != nil {
			return err
		}
		delete(h.known, node)
		after, err := h.status(node, h.index)
		if err != nil {
			return err
		}
		if (before == record.Status_CRITICAL) != (after == record.Status_CRITICAL) {
			h.switched[node] = after
		}
	}
	return nil
}

// status returns the known status of a node, or else reads it at an index.
func (h *nodeHealth) status(node string, index uint64) (record.Status, error) {
	if status, ok := h.known[node]; ok {
		return status, nil
	}
	v, err := h.w.owner.node.RegistryAt(index)
	if err != nil {
		return 0, err
	}
	defer v.Close()
	status, err := v.NodeStatus(node)
	if err != nil {
		return 0, fmt.Errorf("reading node %q at index %d: %w", node, index, err)
	}
	h.known[node] = status
	return status, nil
}

// searchPage returns the next events for the instances of the switched nodes. It omits the
// instances that the entry has written, which have their own events.
func (h *nodeHealth) searchPage() (events []fsm.Event, err error) {
	ticket := h.w.c.Ticket()
	if err := ticket.AcquireWorker(); err != nil {
		return nil, err
	}
	defer ticket.ReleaseWorker()
	v, err := h.w.owner.node.RegistryAt(h.index)
	if err != nil {
		return nil, err
	}
	defer v.Close()
	start := h.next
	h.next = nil
	var found, read int
	err = h.scan(v, start, func(stored []byte, s *record.Service, size int) error {
		if found >= pageFoundBytes || read >= pageReadBytes {
			h.next = bytes.Clone(stored)
			return mvcc.ErrStop
		}
		read += len(stored) + size
		node, depends := dependency(s)
		if status, ok := h.switched[node]; ok && depends && s.ModifyIndex != h.index {
			name, id, _ := keys.ServiceName(stored)
			events = append(events, fsm.Event{Index: h.index, Name: name, ID: id, Service: s, NodeStatus: status})
			found += size + fsm.EventOverhead
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("reading the instances at index %d: %w", h.index, err)
	}
	if h.next == nil {
		clear(h.switched)
	}
	return events, nil
}

// visitor gets an instance with its stored key and its size in bytes. mvcc.ErrStop ends the scan.
type visitor func(stored []byte, s *record.Service, size int) error

// scan visits stored instances from start on, among them those that the watch follows on the
// switched nodes. The records come from v, so that the events do not depend on how they were found.
func (h *nodeHealth) scan(v request.View, start []byte, visit visitor) error {
	listed, ok := h.listInstances(start)
	if !ok {
		prefix := []byte(keys.ServicePrefix)
		if service := h.w.filter.Service; service != "" {
			prefix = keys.ServiceInstances(service)
		}
		return v.Scan(prefix, start, func(stored, value []byte) error {
			s := new(record.Service)
			if err := keys.DecodeAt(stored, value, s); err != nil {
				return err
			}
			return visit(stored, s, len(value))
		})
	}
	for _, stored := range listed {
		name, id, _ := keys.ServiceName(stored)
		s, err := v.Instance(name, id)
		if s != nil {
			err = visit(stored, s, proto.Size(s))
		}
		if errors.Is(err, mvcc.ErrStop) {
			break
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// listInstances returns the sorted keys of the followed instances on the switched nodes, from start
// on. Only the newest state has an index by node, so ok is false if instances have come or gone
// since. It is also false if there are very many.
func (h *nodeHealth) listInstances(start []byte) (listed [][]byte, ok bool) {
	state, service := h.w.owner.node.LatestRegistry(), h.w.filter.Service
	left := maxListed
	for node := range h.switched {
		if state == nil || !state.HadSameInstances(service, node, h.index) {
			return nil, false
		}
		instances := state.InstancesOn(node)
		if service != "" {
			instances = state.InstancesOfOn(service, node)
		}
		for in := range instances {
			left--
			if left < 0 {
				return nil, false
			}
			if stored := keys.ServiceKey(in.Name, in.Id); bytes.Compare(stored, start) >= 0 {
				listed = append(listed, stored)
			}
		}
	}
	slices.SortFunc(listed, bytes.Compare)
	return listed, true
}
