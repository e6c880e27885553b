package registry

import (
	"iter"
	"math"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// Status returns the worst status among the checks of the instance and, if it depends on its node,
// among those of the node. An instance without checks is passing. An instance whose heartbeats have
// stopped has no status, because it expires.
func (in Instance) Status() record.Status { return max(Worst(in.Checks), in.NodeStatus) }

// Healthy reports whether the instance is passing or has a warning.
func (in Instance) Healthy() bool { return in.Status() != record.Status_CRITICAL }

// Weight returns the weight for the status of the instance, at most 65535.
func (in Instance) Weight() uint16 {
	if in.Weights == nil {
		return 1
	}
	weight := in.Weights.Passing
	if in.Status() != record.Status_PASSING {
		weight = in.Weights.Warning
	}
	return uint16(min(weight, math.MaxUint16))
}

// Worst returns the worst status of checks; passing if there are none.
func Worst(checks []*record.Check) record.Status {
	worst := record.Status_PASSING
	for _, c := range checks {
		worst = max(worst, c.Status)
	}
	return worst
}

// inherited reports whether a check of a node counts for the instances that depend on the node.
// Unrelated hosts register checks on the shared node, so only its maintenance counts.
func inherited(node, check string) bool { return node != record.SharedNode || check == NodeMaintenance }

// InheritedChecks returns the stored checks of a node that count for the instances which depend on
// the node.
func (s *State) InheritedChecks(node string) (all []*record.Check) {
	if node == record.SharedNode {
		if c := s.NodeCheck(node, NodeMaintenance); c != nil {
			all = append(all, c)
		}
		return all
	}
	for _, c := range s.nodeChecks.prefix(under(node)) {
		all = append(all, c.Check)
	}
	return all
}

// NodeStatus returns the worst status among SerfHealth and the inherited checks of a node.
func (s *State) NodeStatus(id string) record.Status {
	n := s.nodes.at(keys.Fold(id))
	return n.status()
}

// NodeStatus is State.NodeStatus, and reads only the records of that node.
func (v View) NodeStatus(id string) (record.Status, error) {
	w := &writer{State: newState(v.Index())}
	err := loadNode(v.View, id, w.set)
	return w.NodeStatus(id), err
}

func (n *node) status() record.Status {
	switch {
	case n.critical > 0, n.record.GetMember() && n.record.Lost:
		return record.Status_CRITICAL
	case n.warning > 0:
		return record.Status_WARNING
	}
	return record.Status_PASSING
}

// NotPassing returns each instance of a service, or of all services for "", whose status is warning
// or critical. Those with a failing check of their own come first.
func (s *State) NotPassing(service string) iter.Seq[Instance] {
	prefix := ""
	if service != "" {
		prefix = under(service)
	}
	return func(yield func(Instance) bool) {
		for in := range s.listedIn(s.failing, "", prefix) {
			if !yield(in) {
				return
			}
		}
		for n := range s.FailingNodes() {
			if s.NodeStatus(n.Id) == record.Status_PASSING {
				continue
			}
			for in := range s.listedIn(s.onNode, under(n.Id), prefix) {
				if in.DependsOnNode && Worst(in.Checks) == record.Status_PASSING && !yield(in) {
					return
				}
			}
		}
	}
}

// NotPassingOn returns the instances on a node whose status is warning or critical, ordered by
// service and id. On a passing node it visits the node's instances or all failing ones, whichever
// are fewer.
func (s *State) NotPassingOn(node string) iter.Seq[Instance] {
	candidates := s.InstancesOn(node)
	if s.NodeStatus(node) == record.Status_PASSING && s.failing.Len() < s.CountOn(node) {
		candidates = s.Failing()
	}
	return func(yield func(Instance) bool) {
		for in := range candidates {
			if keys.SameName(in.Node, node) && in.Status() != record.Status_PASSING && !yield(in) {
				return
			}
		}
	}
}

// FailedCheck returns the first check of a session that is critical or missing, or has been so
// after the index since. members has the ids of the cluster's members, because a new member has no
// record for a moment.
func (s *State) FailedCheck(session *record.Session, since uint64, members ...string) (id string, failed bool) {
	for _, id := range session.NodeChecks {
		if !s.nodeCheckHolds(session.Node, id, since, slices.Contains(members, session.Node)) {
			return id, true
		}
	}
	for _, id := range session.ServiceChecks {
		in, healthySince := s.holder(session.Node, checkEntry, id)
		if c := LocalCheck(in.Service, id); c == nil || c.Status == record.Status_CRITICAL || healthySince > since {
			return id, true
		}
	}
	return "", false
}

// nodeCheckHolds reports whether a session may continue with a check of its node, see FailedCheck.
// A built-in check that is not stored is derived from the record of the node.
func (s *State) nodeCheckHolds(node, id string, since uint64, member bool) bool {
	if c := s.nodeChecks.at(under(node) + id); c != nil {
		return c.Status != record.Status_CRITICAL && c.healthySince <= since
	}
	switch n := s.nodes.at(keys.Fold(node)); {
	case !record.BuiltInCheck(id):
		return false
	case node == record.SharedNode:
		return true
	case n.record == nil:
		return member
	case n.record.Member:
		return id == NodeExists || (!n.record.Lost && n.reachableSince <= since)
	default:
		return id == NodeExists && !Former(n.record) && n.record.CreateIndex <= since
	}
}
