// Package checkstatus reads the status of the checks that sessions depend on, under the ids by which Consul's clients know them.
package checkstatus

import (
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

// State has the status of nodes and checks at one index.
type State struct {
	nodes   map[string]*record.Node
	members []string
	// nodeChecks and serviceChecks are those of all nodes, by node and id.
	nodeChecks, serviceChecks map[checkKey]*record.Check
}

type checkKey struct{ node, id string }

// View is the part of a version of the data that Read needs.
type View interface {
	Nodes() ([]*record.Node, error)
	NodeChecks(node string, fn func(node string, c *record.Check) error) error
	Services(fn func(registry.Instance) error) error
}

// Read reads the status of all nodes and their checks, and, if services is set, of the checks of their instances.
// members are ids of members of the cluster: a new one has no record for a moment.
func Read(v View, services bool, members ...string) (*State, error) {
	h := &State{members: members, nodes: map[string]*record.Node{}, nodeChecks: map[checkKey]*record.Check{}, serviceChecks: map[checkKey]*record.Check{}}
	nodes, err := v.Nodes()
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		h.nodes[n.Id] = n
	}
	err = v.NodeChecks("", func(node string, c *record.Check) error {
		h.nodeChecks[checkKey{node, c.Id}] = c
		return nil
	})
	if err != nil || !services {
		return h, err
	}
	return h, v.Services(func(in registry.Instance) error {
		for _, c := range in.Checks {
			// Of several checks with one id the oldest counts. Otherwise one service could end the sessions of another.
			key := checkKey{in.Node, CheckID(in.Service, c)}
			if other := h.serviceChecks[key]; other == nil || c.CreateIndex < other.CreateIndex {
				h.serviceChecks[key] = c
			}
		}
		return nil
	})
}

// Node returns the status of a check of a node; ok is false if there is none.
func (h *State) Node(node, id string) (status command.Check_Status, ok bool) {
	if c, ok := h.nodeChecks[checkKey{node, id}]; ok {
		return command.Check_Status(c.Status), true
	}
	n := h.nodes[node]
	if n == nil && slices.Contains(h.members, node) {
		n = &record.Node{Member: true}
	}
	switch {
	case n == nil || Former(n):
		return 0, false
	case id == SerfHealth && n.Member && n.Lost:
		return command.Check_CRITICAL, true
	case id == SerfHealth && n.Member, id == NodeExists:
		return command.Check_PASSING, true
	}
	return 0, false
}

// Service returns the status of a check of an instance on a node; ok is false if there is none.
func (h *State) Service(node, id string) (status command.Check_Status, ok bool) {
	c, ok := h.serviceChecks[checkKey{node, id}]
	return command.Check_Status(c.GetStatus()), ok
}

// Failed returns the first check of the session that is critical or missing.
func (h *State) Failed(s *record.Session) (id string, failed bool) {
	for _, id := range s.NodeChecks {
		if status, ok := h.Node(s.Node, id); !ok || status == command.Check_CRITICAL {
			return id, true
		}
	}
	for _, id := range s.ServiceChecks {
		if status, ok := h.Service(s.Node, id); !ok || status == command.Check_CRITICAL {
			return id, true
		}
	}
	return "", false
}

// LastChange returns the index since which the session's node and checks have their present status.
func (h *State) LastChange(s *record.Session) uint64 {
	index := h.nodes[s.Node].GetModifyIndex()
	for _, id := range s.NodeChecks {
		index = max(index, h.nodeChecks[checkKey{s.Node, id}].GetModifyIndex())
	}
	for _, id := range s.ServiceChecks {
		index = max(index, h.serviceChecks[checkKey{s.Node, id}].GetModifyIndex())
	}
	return index
}

// Former reports whether a node was a member of the cluster and is none any more. Its record stays as long as instances or
// checks belong to it.
func Former(n *record.Node) bool { return !n.Member && n.Lost }
