package registry

import (
	"iter"
	"math/rand/v2"
	"strings"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// State has the instances, checks and nodes at one index, decoded and indexed. It never changes,
// and any goroutine may read it. Other states and readers share its records, so they must not be
// modified. Each method costs time in proportion to its result. Names of services and ids of nodes
// may have any case.
type State struct {
	// The comments name the parts of the keys. An instance's key is the service and the id.
	instances  tree[*instance]
	services   tree[Service]  // service
	tags       tree[int]      // service, tag: the number of instances
	failing    tree[struct{}] // the instances with a check that does not pass
	onNode     tree[struct{}] // node, instance
	servicesOn tree[int]      // node, service: the number of instances
	localIDs   tree[uint64]   // see localIDKey

	expired       tree[int64] // service, id: the time in the marker of an expired instance
	expiredCounts tree[int]   // service, "": the number of markers
	expiredTimes  tree[int]   // service, latestFirst: the number of markers

	nodes         tree[node]
	nodeChecks    tree[*nodeCheck] // node, id
	failingNodes  tree[struct{}]   // the nodes with a check that does not pass
	failingChecks tree[struct{}]   // node, id: the checks of nodes that do not pass
	members       tree[struct{}]   // node
	nodeNames     tree[struct{}]   // name, node
	nodeUUIDs     tree[struct{}]   // UUID, node
	domains       tree[int]        // a name without its first labels: the number of nodes

	versions

	// follower is nil for a state of the past that is small, and for one of Load.
	follower *Follower
	past     bool
	written  int64 // Follower.written when the state was made
}

func newState(index uint64) *State {
	return &State{
		instances:     newTree[*instance](),
		services:      newTree[Service](),
		tags:          newTree[int](),
		failing:       newTree[struct{}](),
		onNode:        newTree[struct{}](),
		servicesOn:    newTree[int](),
		localIDs:      newTree[uint64](),
		nodes:         newTree[node](),
		nodeChecks:    newTree[*nodeCheck](),
		failingNodes:  newTree[struct{}](),
		members:       newTree[struct{}](),
		nodeNames:     newTree[struct{}](),
		nodeUUIDs:     newTree[struct{}](),
		domains:       newTree[int](),
		failingChecks: newTree[struct{}](),
		expired:       newTree[int64](),
		expiredCounts: newTree[int](),
		expiredTimes:  newTree[int](),
		versions:      newVersions(index),
	}
}

func (s *State) copy() *State {
	return &State{
		instances:     s.instances.copy(),
		services:      s.services.copy(),
		tags:          s.tags.copy(),
		failing:       s.failing.copy(),
		onNode:        s.onNode.copy(),
		servicesOn:    s.servicesOn.copy(),
		localIDs:      s.localIDs.copy(),
		nodes:         s.nodes.copy(),
		nodeChecks:    s.nodeChecks.copy(),
		failingNodes:  s.failingNodes.copy(),
		members:       s.members.copy(),
		nodeNames:     s.nodeNames.copy(),
		nodeUUIDs:     s.nodeUUIDs.copy(),
		domains:       s.domains.copy(),
		failingChecks: s.failingChecks.copy(),
		expired:       s.expired.copy(),
		expiredCounts: s.expiredCounts.copy(),
		expiredTimes:  s.expiredTimes.copy(),
		versions:      s.versions,
	}
}

// Instance is one instance of a service. Its checks have their newest outputs.
type Instance struct {
	*record.Service
	// Deadline is when it expires, in nanoseconds of cluster time; 0 = never.
	Deadline int64
	// NodeStatus is the worst status among the checks of the node, SerfHealth included. It is
	// unspecified if the instance does not depend on its node.
	NodeStatus record.Status
}

// instance is an instance together with the data of its leases.
type instance struct {
	*record.Service
	deadline int64
	// recorded has the outputs in the stored record, for the checks whose lease has a newer one.
	recorded map[string]string
}

// Service summarizes the instances of a service.
type Service struct {
	// Name has the spelling of the first instance.
	Name      string
	Instances int
	// IPv4 is the number of instances with an IPv4 address of their own and no tagged IPv6 address.
	IPv4 int

	version Version
}

// node also exists without a record, as long as instances or checks belong to it.
type node struct {
	record *record.Node
	// warning and critical count its inherited checks with that status.
	warning, critical int
	// reachableSince is the index at which a member last stopped being lost.
	reachableSince uint64
	// placed is at least the last index at which an instance has come to the node or left it.
	placed uint64

	version Version
}

// nodeCheck is a check of a node together with the data of its lease.
type nodeCheck struct {
	*record.Check
	recorded     *string // see instance
	healthySince uint64  // see writer.healthySince
}

func (s *State) withStatus(in *instance) Instance {
	if in == nil {
		return Instance{}
	}
	out := Instance{Service: in.Service, Deadline: in.deadline}
	if in.DependsOnNode && in.Node != "" {
		out.NodeStatus = s.NodeStatus(in.Node)
	}
	return out
}

// Instance returns an instance by its id. Its field Service is nil if there is none.
func (s *State) Instance(name, id string) Instance {
	return s.withStatus(s.instances.at(under(name) + id))
}

// Instances returns the instances of a service, ordered by id.
func (s *State) Instances(name string) iter.Seq[Instance] {
	return func(yield func(Instance) bool) {
		for _, in := range s.instances.prefix(under(name)) {
			if !yield(s.withStatus(in)) {
				return
			}
		}
	}
}

// Shuffled returns the instances of a service in random order.
func (s *State) Shuffled(name string) iter.Seq[Instance] {
	return func(yield func(Instance) bool) {
		// This is the Fisher-Yates shuffle of the positions. moved has only the swapped ones.
		first := s.instances.rank(under(name))
		moved := map[int]int{}
		for left := s.Service(name).Instances; left > 0; left-- {
			pick := rand.IntN(left)
			_, in, _ := s.instances.GetAt(first + pick + moved[pick])
			moved[pick] = left - 1 + moved[left-1] - pick
			if !yield(s.withStatus(in)) {
				return
			}
		}
	}
}

// Service returns the summary of a service. It is zero if the service has no instance.
func (s *State) Service(name string) Service { return s.services.at(keys.Fold(name)) }

// Services returns the services from a name on, ordered by their names in lower case.
func (s *State) Services(from string) iter.Seq[Service] {
	return func(yield func(Service) bool) {
		s.services.Ascend(from, func(_ string, service Service) bool { return yield(service) })
	}
}

// MaxListedTags bounds the distinct tags of one service in the list of all services. One service
// can have millions, and each request for the list would need memory for them.
const MaxListedTags = 1 << 17

// Tags returns the tags of all instances of a service, sorted and without duplicates. It returns
// only the first MaxListedTags.
func (s *State) Tags(name string) []string {
	tags := []string{}
	for tag := range s.tags.prefix(under(name)) {
		tags = append(tags, tag)
		if len(tags) == MaxListedTags {
			break
		}
	}
	return tags
}

// Failing returns the instances with a check of their own that does not pass, ordered by service
// and id.
func (s *State) Failing() iter.Seq[Instance] { return s.listedIn(s.failing, "", "") }

// InstancesOn returns the instances that are registered on a node, ordered by service and id.
func (s *State) InstancesOn(node string) iter.Seq[Instance] {
	return s.listedIn(s.onNode, under(node), "")
}

// InstancesOfOn is InstancesOn for one service.
func (s *State) InstancesOfOn(service, node string) iter.Seq[Instance] {
	return s.listedIn(s.onNode, under(node), under(service))
}

// HadSameInstances reports whether InstancesOn, or InstancesOfOn if service is not empty, is known
// to have had the same names and ids at an earlier index.
func (s *State) HadSameInstances(service, node string, index uint64) bool {
	if n, ok := s.nodes.Get(keys.Fold(node)); ok && n.placed <= index {
		return true
	}
	return s.Version(Scope{Service: service}).Index <= index
}

// CountOn returns the number of instances on a node.
func (s *State) CountOn(node string) int {
	return s.onNode.rank(keys.Fold(node)+afterSep) - s.onNode.rank(under(node))
}

// ServicesOn returns the names of the services on a node in lower case, each with the number of its
// instances there.
func (s *State) ServicesOn(node string) iter.Seq2[string, int] {
	return s.servicesOn.prefix(under(node))
}

// listedIn returns the instances whose keys follow parent in an index and begin with prefix.
func (s *State) listedIn(index tree[struct{}], parent, prefix string) iter.Seq[Instance] {
	return func(yield func(Instance) bool) {
		for rest := range index.prefix(parent + prefix) {
			if !yield(s.withStatus(s.instances.at(prefix + rest))) {
				return
			}
		}
	}
}

// Node returns the node with an id. For an unknown id it returns a placeholder that has the id as
// its name; see record.Node.Registered.
func (s *State) Node(id string) *record.Node {
	if n := s.nodes.at(keys.Fold(id)).record; n != nil {
		return n
	}
	return unregistered(id)
}

// unregistered returns a node that has no record.
func unregistered(id string) *record.Node {
	if id == record.SharedNode {
		return record.Shared()
	}
	return &record.Node{Id: id, Name: id}
}

// NodeNamed returns the node with a name or a UUID; nil if there is none. The shared node exists
// also before it has a record.
func (s *State) NodeNamed(name string) *record.Node {
	if record.NamesShared(name) {
		return s.Node(record.SharedNode)
	}
	for n := range s.NodesNamed(name) {
		return n
	}
	for n := range s.nodesIn(s.nodeUUIDs, name+sep) {
		return n
	}
	return nil
}

// NodesNamed returns the nodes with a name. There are two for a moment if two members take the name
// at the same time.
func (s *State) NodesNamed(name string) iter.Seq[*record.Node] {
	return s.nodesIn(s.nodeNames, under(name))
}

// Nodes returns all nodes, ordered by name.
func (s *State) Nodes() iter.Seq[*record.Node] { return s.nodesIn(s.nodeNames, "") }

// Members returns the nodes that are members or former members of the cluster, ordered by id.
func (s *State) Members() iter.Seq[*record.Node] { return s.nodesIn(s.members, "") }

// FailingNodes returns the nodes with a check that does not pass, ordered by id.
func (s *State) FailingNodes() iter.Seq[*record.Node] { return s.nodesIn(s.failingNodes, "") }

// nodesIn returns the nodes whose ids end the keys with a prefix in an index.
func (s *State) nodesIn(index tree[struct{}], prefix string) iter.Seq[*record.Node] {
	return func(yield func(*record.Node) bool) {
		for key := range index.prefix(prefix) {
			if !yield(s.Node(key[strings.LastIndex(key, sep)+1:])) {
				return
			}
		}
	}
}

// HasDomain reports whether the name of a node ends in a dot and domain.
func (s *State) HasDomain(domain string) bool { return s.domains.at(keys.Fold(domain)) > 0 }

// InUse reports whether an instance or a check belongs to a node.
func (s *State) InUse(node string) bool {
	_, _, hasInstance := s.onNode.first(under(node))
	_, _, hasCheck := s.nodeChecks.first(under(node))
	return hasInstance || hasCheck
}

// NodeCheck returns a check of a node; nil if there is none.
func (s *State) NodeCheck(node, id string) *record.Check {
	if c := s.nodeChecks.at(under(node) + id); c != nil {
		return c.Check
	}
	return nil
}

// FailingNodeChecks returns the checks of a node that do not pass, ordered by id.
func (s *State) FailingNodeChecks(node string) iter.Seq[*record.Check] {
	return func(yield func(*record.Check) bool) {
		for id := range s.failingChecks.prefix(under(node)) {
			if !yield(s.NodeCheck(node, id)) {
				return
			}
		}
	}
}

// NodeChecks returns the checks of a node, or of all nodes for "", with the ids of their nodes.
// They are ordered by node and id. The checks of services are in their instances.
func (s *State) NodeChecks(node string) iter.Seq2[string, *record.Check] {
	prefix := ""
	if node != "" {
		prefix = under(node)
	}
	return func(yield func(string, *record.Check) bool) {
		for key, c := range s.nodeChecks.prefix(prefix) {
			id, _, _ := strings.Cut(prefix+key, sep)
			if !yield(s.Node(id).Id, c.Check) {
				return
			}
		}
	}
}
