package registry

import (
	"cmp"
	"context"
	"iter"
	"slices"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/seq"
	"github.com/neogan74/konsul/service/request"
)

// View has the services, checks and nodes that a caller may read, all at one index. Its
// methods are those of registry.State. Other readers share the records, so they must not be
// modified.
//
// The permission of the route decides whether a response may describe nodes. If a token is limited
// to some nodes, the view also omits the other nodes and their instances.
type View struct {
	state *registry.State
	index uint64
	// source holds state until Close; nil for ViewOfState.
	source interface{ Close() }
	reader request.Principal
	// level is the level that a service needs: acl.List if only names are sent.
	level     acl.Level
	responder *request.Caller // the caller that responds from it; nil = none
	agent     string          // see ShowAgent
}

// Open is Backend.Read for the registry. The caller must close the result.
func (r *Reader) Open(
	ctx context.Context, c *request.Caller, o request.ReadOptions, filters ...fsm.Filter,
) (*View, error) {
	v, err := r.source.Open(ctx, c, Query{ReadOptions: o}, filters)
	if err != nil {
		return nil, err
	}
	if err := v.respondFrom(c); err != nil {
		v.Close()
		return nil, err
	}
	return v, nil
}

// respondFrom prepares c to build its response from v.
func (v *View) respondFrom(c *request.Caller) error {
	v.responder = c
	request.RespondFromState(c, v.state)
	return request.AcquireWorkerUnlessWrite(c)
}

// Close releases the view. It may be called more than once.
func (v *View) Close() {
	if v.source != nil {
		v.source.Close()
	}
	if v.responder != nil {
		request.RespondFromState(v.responder, nil)
	}
}

// Index returns the index of the view's state.
func (v *View) Index() uint64 { return v.index }

// ViewOf returns the registry in a view of the whole state. After an error it closes v.
func (r *Registry) ViewOf(ctx context.Context, a request.Principal, v request.StateView, q Query) (*View, error) {
	if !q.At.IsZero() {
		if c, ok := a.(*request.Caller); ok {
			ctx = fair.NewContext(ctx, c.Tenant())
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, r.backend.Config().ReadTimeout)
		defer cancel()
	}
	state, err := v.State(ctx, q.Scope.Service)
	if err != nil {
		v.Close()
		return nil, err
	}
	return &View{state: state, index: v.Index(), source: v, reader: a, level: acl.Read}, nil
}

// ViewOfState returns the part of a state that reader may read.
func ViewOfState(state *registry.State, reader request.Principal) *View {
	return &View{state: state, index: state.Index(), reader: reader, level: acl.Read}
}

// shows reports whether the caller may read a service.
func (v *View) shows(service string) bool {
	return v.reader.Identity().AllowsName(acl.Services, []byte(service), v.level)
}

// ShowsNode reports whether the caller may read the node with an id, and the checks of that node.
func (v *View) ShowsNode(id string) bool {
	who := v.reader.Identity()
	return who.Allows(acl.Checks, acl.Read) || who.AllowsName(acl.Nodes, []byte(v.state.Node(id).Name), acl.Read)
}

// showsAnyNode reports whether ShowsNode can be true for some node.
func (v *View) showsAnyNode() bool { return v.reader.Identity().AllowsAny(acl.Nodes, nil, acl.Read) }

// ShowAgent makes v show the instances on the caller's agent, even if it may not read that node. A
// program must see its own registration with only the permission for its service.
func (v *View) ShowAgent(id string) { v.agent = id }

// hides reports whether the caller finds neither the node with an id nor its instances.
func (v *View) hides(node string) bool {
	isAgent := v.agent != "" && keys.SameName(node, v.agent)
	return v.reader.Identity().HidesNodes() && !isAgent && !v.ShowsNode(node)
}

func (v *View) showsInstance(in registry.Instance) bool {
	return in.Service != nil && v.shows(in.Name) && !v.hides(in.Node)
}

// visible omits the instances that the caller may not read.
func (v *View) visible(all iter.Seq[registry.Instance]) iter.Seq[registry.Instance] {
	return seq.Where(all, v.showsInstance)
}

// onVisibleNodes omits the instances on hidden nodes. The caller must have checked their service.
func (v *View) onVisibleNodes(all iter.Seq[registry.Instance]) iter.Seq[registry.Instance] {
	if !v.reader.Identity().HidesNodes() {
		return all
	}
	return v.visible(all)
}

func (v *View) visibleNodes(all iter.Seq[*record.Node]) iter.Seq[*record.Node] {
	return seq.Where(all, func(n *record.Node) bool { return !v.hides(n.Id) })
}

func none[T any](func(T) bool) {}

// Instances returns the instances of a service, ordered by id.
func (v *View) Instances(name string) iter.Seq[registry.Instance] {
	if !v.shows(name) {
		return none
	}
	return v.onVisibleNodes(v.state.Instances(name))
}

// Instance returns an instance by its id. Its field Service is nil if there is none.
func (v *View) Instance(name, id string) registry.Instance {
	if in := v.state.Instance(name, id); v.showsInstance(in) {
		return in
	}
	return registry.Instance{}
}

// Shuffled returns the instances of a service in random order.
func (v *View) Shuffled(name string) iter.Seq[registry.Instance] {
	if !v.shows(name) {
		return none
	}
	return v.onVisibleNodes(v.state.Shuffled(name))
}

// Service returns the summary of a service. It is zero if the service has no instance. It also
// counts the instances on hidden nodes; Count does not.
func (v *View) Service(name string) registry.Service {
	if !v.shows(name) {
		return registry.Service{}
	}
	return v.state.Service(name)
}

// Count returns the number of instances that Instances returns.
func (v *View) Count(name string) (n int) {
	if !v.reader.Identity().HidesNodes() {
		return v.Service(name).Instances
	}
	for range v.Instances(name) {
		n++
	}
	return n
}

// Services returns the services, ordered by their names in lower case. It skips each run of hidden
// names at once, so a token for few services does not make the node visit all others.
func (v *View) Services() iter.Seq[registry.Service] {
	return func(yield func(registry.Service) bool) {
		for from, more := "", true; more; {
			more = false
			for s := range v.state.Services(from) {
				if !v.shows(s.Name) {
					from, more = v.reader.Identity().NextAllowed(acl.Services, []byte(keys.Fold(s.Name)), v.level)
					break
				}
				if !yield(s) {
					return
				}
			}
		}
	}
}

// All returns the instances of all services, ordered by service and id.
func (v *View) All() iter.Seq[registry.Instance] {
	return func(yield func(registry.Instance) bool) {
		for s := range v.Services() {
			for in := range v.Instances(s.Name) {
				if !yield(in) {
					return
				}
			}
		}
	}
}

// Tags returns the distinct tags of a service, sorted; at most registry.MaxListedTags.
func (v *View) Tags(name string) []string {
	if !v.shows(name) {
		return nil
	}
	return v.state.Tags(name)
}

// MemberInstances returns the instances of registry.MemberService, which are not stored.
func (v *View) MemberInstances() []registry.Instance {
	if !v.shows(registry.MemberService) {
		return nil
	}
	return slices.Collect(v.onVisibleNodes(slices.Values(v.state.MemberInstances())))
}

// Failing returns the instances with a check of their own that does not pass, ordered by service
// and id.
func (v *View) Failing() iter.Seq[registry.Instance] { return v.visible(v.state.Failing()) }

// NotPassing returns the instances of a service, or of all services for "", whose status is warning
// or critical.
func (v *View) NotPassing(service string) iter.Seq[registry.Instance] {
	return v.visible(v.state.NotPassing(service))
}

// NotPassingOn returns the instances on a node whose status is warning or critical.
func (v *View) NotPassingOn(node string) iter.Seq[registry.Instance] {
	return v.visible(v.state.NotPassingOn(node))
}

// CountOn returns the number of instances on a node.
func (v *View) CountOn(node string) (n int) {
	if v.hides(node) {
		return 0
	}
	if v.reader.Identity().AllowsBelow(acl.Services, nil, v.level) {
		return v.state.CountOn(node)
	}
	for name, instances := range v.state.ServicesOn(node) {
		if v.shows(name) {
			n += instances
		}
	}
	return n
}

// InstancesOn returns the instances that are registered on a node, ordered by service and id.
func (v *View) InstancesOn(node string) iter.Seq[registry.Instance] {
	if v.hides(node) {
		return none
	}
	return func(yield func(registry.Instance) bool) {
		for name := range v.state.ServicesOn(node) {
			if !v.shows(name) {
				continue
			}
			for in := range v.state.InstancesOfOn(name, node) {
				if !yield(in) {
					return
				}
			}
		}
	}
}

// maxSorted bounds the number of instances that a request sorts in memory.
const maxSorted = 1024

// LocalInstances returns the instances on a node, ordered by node-local id and then by age.
func (v *View) LocalInstances(node string) iter.Seq[registry.Instance] {
	if v.CountOn(node) > maxSorted {
		return v.visible(v.state.LocalInstances(node))
	}
	// This visits no hidden instances, of which the shared node may have very many.
	return slices.Values(slices.SortedStableFunc(v.InstancesOn(node), func(a, b registry.Instance) int {
		byID := cmp.Compare(registry.ServiceID(a.Service), registry.ServiceID(b.Service))
		return cmp.Or(byID, cmp.Compare(a.CreateIndex, b.CreateIndex))
	}))
}

// LocalInstance returns the instance with a node-local id. Its field Service is nil if there is
// none.
func (v *View) LocalInstance(node, id string) registry.Instance {
	if in := v.state.LocalInstance(node, id); v.showsInstance(in) {
		return in
	}
	return registry.Instance{}
}

// Contested reports whether several checks on a node have a node-local id. It counts hidden checks,
// so a response must not show its result.
func (v *View) Contested(node, id string) bool { return v.state.Contested(node, id) }

// NodeChecks returns the checks of a node, or of all nodes for "", with the ids of their nodes.
func (v *View) NodeChecks(node string) iter.Seq2[string, *record.Check] {
	return func(yield func(string, *record.Check) bool) {
		if !v.showsAnyNode() || (node != "" && !v.ShowsNode(node)) {
			return
		}
		for id, check := range v.state.NodeChecks(node) {
			if v.ShowsNode(id) && !yield(id, check) {
				return
			}
		}
	}
}

// FailingNodeChecks returns the checks of a node that do not pass, ordered by id.
func (v *View) FailingNodeChecks(node string) iter.Seq[*record.Check] {
	if !v.ShowsNode(node) {
		return none
	}
	return v.state.FailingNodeChecks(node)
}

// InheritedChecks returns the checks of a node that count for the instances which depend on it.
func (v *View) InheritedChecks(node string) []*record.Check {
	if !v.ShowsNode(node) {
		return nil
	}
	return v.state.InheritedChecks(node)
}

// Node returns the node with an id, or a placeholder; see record.Node.Registered.
func (v *View) Node(id string) *record.Node { return v.state.Node(id) }

// NodeName returns the name of a node, or its id if the caller may not read the node. For a member
// cluster: read is enough.
func (v *View) NodeName(id string) string {
	n := v.Node(id)
	if v.ShowsNode(id) || (n.Member && v.reader.Identity().Allows(acl.Cluster, acl.Read)) {
		return n.Name
	}
	return id
}

// NodeNamed returns the node with a name or a UUID; nil if there is none.
func (v *View) NodeNamed(name string) *record.Node {
	if n := v.state.NodeNamed(name); n != nil && !v.hides(n.Id) {
		return n
	}
	return nil
}

// HasHostAgent reports whether a host agent has registered a node.
func (v *View) HasHostAgent(id string) bool { return v.state.HostLease(id) != nil }

// NodeStatus returns the status that a node passes on to the instances which depend on it.
func (v *View) NodeStatus(id string) record.Status { return v.state.NodeStatus(id) }

// Nodes returns all nodes, ordered by name.
func (v *View) Nodes() iter.Seq[*record.Node] { return v.visibleNodes(v.state.Nodes()) }

// Members returns the members and former members of the cluster, ordered by id.
func (v *View) Members() iter.Seq[*record.Node] { return v.visibleNodes(v.state.Members()) }

// FailingNodes returns the nodes with a check that does not pass, ordered by id.
func (v *View) FailingNodes() iter.Seq[*record.Node] {
	return v.visibleNodes(v.state.FailingNodes())
}

// HasDomain reports whether the name of a node ends in a dot and domain.
func (v *View) HasDomain(domain string) bool {
	return v.showsAnyNode() && v.state.HasDomain(domain)
}

// version returns the version of a scope. Its index omits the changes of hidden services, so that a
// response does not show that they have changed.
func (v *View) version(of registry.Scope) registry.Version {
	if of.Service != "" && !v.shows(of.Service) {
		return registry.Version{}
	}
	version := v.state.Version(of)
	exact := of.Nodes || (of.Service != "" && !keys.SameName(of.Service, registry.MemberService))
	if !exact && !v.reader.Identity().AllowsBelow(acl.Services, nil, v.level) {
		version.Index = v.state.LastChange(version.Index, v.Services(), v.shows)
	}
	return version
}

// Hosts returns the nodes of host agents, and whether each is alive.
func (v *View) Hosts(yield func(n *record.Node, alive bool) bool) {
	for n := range v.Nodes() {
		lease := v.state.HostLease(n.Id)
		if lease != nil && !yield(n, lease.Status == record.Status_PASSING) {
			return
		}
	}
}
