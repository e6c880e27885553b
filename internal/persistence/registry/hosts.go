package registry

import (
	"hash/fnv"
	"strconv"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// HostLease returns the lease of a node that a host agent has registered; nil for any other node.
// It is the check SerfHealth, with a TTL. Its DeregisterAfter applies to the whole node.
func (s *State) HostLease(node string) *record.Check {
	if c := s.NodeCheck(node, SerfHealth); c.GetKind() == record.Check_TTL && !s.Node(node).IsAgent() {
		return c
	}
	return nil
}

// InstanceFingerprint returns a hash by which a host agent compares its instance with that in the
// catalog. It covers the definition and the statuses, and whether each check has an output.
func InstanceFingerprint(s *record.Service) string {
	plain := s.Definition()
	plain.Id, plain.LocalId, plain.Node = ServiceID(s), "", ""
	for i, c := range s.Checks {
		plain.Checks[i].Output = strconv.FormatBool(c.Output != "")
	}
	b, _ := proto.MarshalOptions{Deterministic: true}.Marshal(plain) // stored records are valid
	h := fnv.New64a()
	_, _ = h.Write(b)
	return strconv.FormatUint(h.Sum64(), 36)
}

// CheckFingerprint is InstanceFingerprint for a check of a node.
func CheckFingerprint(c *record.Check) string {
	return InstanceFingerprint(&record.Service{Checks: []*record.Check{c}})
}

// Draft is the next state of a registry that has no engine, such as that of a host agent. One
// goroutine at a time may make drafts. They keep the records that they get.
type Draft struct {
	*State
	w writer
}

// Empty returns a state without records, at index 0.
func Empty() *State { return newState(0) }

// Index returns the index of the last change.
func (s *State) Index() uint64 { return s.index }

// Next returns a copy of s with the next index.
func (s *State) Next() *Draft {
	next := s.copy()
	next.index++
	return &Draft{State: next, w: writer{State: next, base: s.index}}
}

// SetInstance replaces an instance by s, or deletes it if s is nil.
func (d *Draft) SetInstance(name, id string, s *record.Service) {
	d.w.setInstance(keys.Fold(name), under(name)+id, s)
}

// SetNodeCheck replaces a check of a node by c, or deletes it if c is nil.
func (d *Draft) SetNodeCheck(node, id string, c *record.Check) {
	d.w.setNodeCheck(keys.Fold(node), under(node)+id, c)
}

// SetNode replaces the record of a node.
func (d *Draft) SetNode(n *record.Node) { d.w.setNode(keys.Fold(n.Id), n) }

// Notify wakes the readers that wait for a change of the draft. Call it once, after readers can get
// the new state.
func (d *Draft) Notify() {
	for _, changed := range d.w.ended {
		close(changed)
	}
}
