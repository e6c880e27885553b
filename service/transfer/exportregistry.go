package transfer

import (
	"cmp"
	"iter"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
)

// ExportedNode is a node with its checks in an export or an import. The record has no id, because
// ids differ between clusters. The record of a member or of the shared node has only Name and
// Member.
type ExportedNode struct {
	*record.Node
	Checks []*record.Check
}

// Nodes calls fn for each node that clients have registered, and for each member that has checks.
// There are none without checks: read. The secrets in checks need checks: write.
func (x *Exporter) Nodes(fn func(ExportedNode) error) error {
	if len(x.prefix) > 0 || !x.c.Allows(permission.On(acl.Checks, acl.Read)) {
		return nil
	}
	all := slices.Collect(x.registry.Nodes())
	for id := range x.registry.NodeChecks("") {
		if n := x.registry.Node(id); !n.Registered() && (len(all) == 0 || all[len(all)-1].Id != id) {
			all = append(all, n) // a member that has not registered itself yet
		}
	}
	slices.SortFunc(all, func(a, b *record.Node) int { return cmp.Compare(a.Name, b.Name) })
	for _, n := range all {
		out := ExportedNode{Node: &record.Node{Name: n.Name, Member: !external(n)}}
		for _, check := range x.registry.NodeChecks(n.Id) {
			withSecrets := x.c.Allows(permission.On(acl.Checks, acl.Write))
			out.Checks = append(out.Checks, exportedCheck(proto.CloneOf(check), withSecrets))
		}
		if external(n) {
			out.Address, out.Uuid, out.Addresses, out.Meta = n.Address, n.Uuid, n.Addresses, n.Meta
		} else if len(out.Checks) == 0 {
			continue
		}
		if err := cmp.Or(fn(out), x.Err()); err != nil {
			return err
		}
	}
	return nil
}

// Services calls fn with the n instances of each service, ordered by name and id. Their field Node
// is the name of the node, or empty for a native instance on the shared node. The secrets in checks
// are only for a caller who may register the same checks.
func (x *Exporter) Services(fn func(n int, instances iter.Seq[*record.Service]) error) error {
	if len(x.prefix) > 0 {
		return nil
	}
	for service := range x.registry.Services() {
		stored := x.registry.Instances(service.Name)
		all := func(yield func(*record.Service) bool) {
			for in := range stored {
				if !yield(x.instance(proto.CloneOf(in.Service), x.registry.Node(in.Node))) {
					return
				}
			}
		}
		n := x.registry.Count(service.Name)
		if n == 0 { // all are on hidden nodes
			continue
		}
		if err := cmp.Or(fn(n, all), x.Err()); err != nil {
			return err
		}
	}
	// The registry skips a service that the caller may no longer read, also if it is the last one.
	return x.Err()
}

// instance prepares s for the export, in place.
func (x *Exporter) instance(s *record.Service, n *record.Node) *record.Service {
	s.Node = ""
	if s.DependsOnNode || external(n) {
		s.Node = n.Name
	}
	if s.InheritsAddress {
		s.Address = cmp.Or(registry.OwnAddress(s, n), n.Address, s.Address)
	}
	secrets := x.c.Allows(permission.OnService(s.Name, acl.Write)) && x.c.Allows(permission.On(acl.Checks, acl.Write))
	for _, check := range s.Checks {
		exportedCheck(check, secrets)
	}
	return s
}

// redacted is the field Extra of a check whose secrets an export omits. An import refuses such a
// check, which would replace a working one.
const redacted = `{"redacted":true}`

// exportedCheck prepares c for the export, in place. Only a passive check keeps its output, because
// the others soon get a new one.
func exportedCheck(c *record.Check, secrets bool) *record.Check {
	if c.Kind != record.Check_PASSIVE {
		c.Output = ""
	}
	c.Member = "" // ids differ between clusters
	shown := command.ShownTarget(c.Target)
	mayHaveSecrets := shown != c.Target || len(c.Headers)+len(c.Body)+len(c.Extra) > 0
	if mayHaveSecrets && !secrets {
		c.Target = shown
		c.Headers = nil
		c.Body = ""
		c.Extra = []byte(redacted)
	}
	return c
}

// external reports whether a client has registered the node.
func external(n *record.Node) bool { return n.Registered() && !n.IsAgent() && !registry.Former(n) }
