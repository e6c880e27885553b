package registry

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// writer changes a State that no reader has yet. It gets the stored records one by one, from a scan
// or from the changes of entries. In both, a record comes before its leases.
type writer struct {
	*State
	// base is the index of the last state that readers have.
	base uint64
	// ended has the channels of the versions that have changed since base.
	ended []chan struct{}
}

const (
	instanceLeases  = keys.LeasePrefix + keys.ServicePrefix
	nodeCheckLeases = keys.LeasePrefix + keys.CheckPrefix
)

// storedPrefixes are the prefixes of the records in a State, in the order in which they are loaded.
var storedPrefixes = [][]byte{
	[]byte(keys.NodePrefix),
	[]byte(keys.CheckPrefix),
	[]byte(keys.ServicePrefix),
	[]byte(nodeCheckLeases),
	[]byte(instanceLeases),
	[]byte(keys.GonePrefix),
}

// concerns reports whether a State has the data of a stored key.
func concerns(stored []byte) bool {
	return slices.ContainsFunc(storedPrefixes, func(p []byte) bool { return bytes.HasPrefix(stored, p) })
}

// Load reads the state of a view from the engine. If service is not empty, it reads only the
// instances of that service, their nodes and the checks that count for them.
func Load(v *mvcc.View, service string) (*State, error) {
	w := &writer{State: newState(v.Index())}
	return w.State, w.load(v, service, w.set)
}

// load calls set with the records of Load. set must call w.set.
func (w *writer) load(v *mvcc.View, service string, set func(stored, value []byte) error) error {
	prefixes := storedPrefixes
	if service != "" {
		instances := keys.ServiceInstances(service)
		prefixes = [][]byte{instances, keys.LeaseKey(instances), keys.GoneInstances(service)}
	}
	for _, prefix := range prefixes {
		if err := v.Scan(prefix, nil, set); err != nil {
			return fmt.Errorf("reading the registry: %w", err)
		}
	}
	if service == "" {
		return nil
	}
	for _, id := range w.nodes.Keys() {
		if err := loadNode(v, id, set); err != nil {
			return fmt.Errorf("reading node %q: %w", id, err)
		}
	}
	return nil
}

func loadNode(v *mvcc.View, id string, set func(stored, value []byte) error) error {
	value, found, err := v.Get(keys.NodeKey(id))
	if found {
		err = set(keys.NodeKey(id), value)
	}
	if err != nil || id == "" {
		return err
	}
	checks := keys.NodeChecks(id)
	if id == record.SharedNode {
		checks = keys.NodeCheckKey(id, NodeMaintenance) // see inherited
	}
	return cmp.Or(v.Scan(checks, nil, set), v.Scan(keys.LeaseKey(checks), nil, set))
}

// set applies a stored record, or its deletion if value is nil.
func (w *writer) set(stored, value []byte) error {
	if subject, ok := bytes.CutPrefix(stored, []byte(keys.LeasePrefix)); ok {
		of, _ := keys.ParseSubject(subject)
		return decode(stored, value, func(l *record.Lease) { w.setLease(of, l) })
	}
	if name, id, ok := keys.ServiceName(stored); ok {
		return decode(stored, value, func(s *record.Service) { w.setInstance(name, name+sep+id, s) })
	}
	if name, id, ok := keys.GoneName(stored); ok {
		return decode(stored, value, func(l *record.Lease) { w.setExpired(name, id, l) })
	}
	if node, id, ok := keys.NodeCheckName(stored); ok {
		return decode(stored, value, func(c *record.Check) { w.setNodeCheck(node, node+sep+id, c) })
	}
	return decode(stored, value, func(n *record.Node) { w.setNode(string(stored[len(keys.NodePrefix):]), n) })
}

// decode calls fn with the record in value, or with nil.
func decode[T any, P interface {
	*T
	proto.Message
}](stored, value []byte, fn func(P)) error {
	var m P
	if value != nil {
		m = new(T)
		if err := keys.DecodeAt(stored, value, m); err != nil {
			return err
		}
	}
	fn(m)
	return nil
}

// setInstance replaces an instance by s, or deletes it if s is nil.
func (w *writer) setInstance(name, key string, s *record.Service) {
	old := w.instances.at(key)
	if old == nil && s == nil {
		return
	}
	var was *record.Service
	if old != nil {
		was = old.Service
	}
	if s == nil {
		w.instances.Delete(key)
	} else {
		w.instances.Set(key, withLeasesOf(old, s))
	}
	mark(w.failing, key, s != nil && Worst(s.Checks) != record.Status_PASSING)
	w.setLocalIDs(key, was, s)
	w.place(name, key, was, s)
	w.summarize(name, was, s)
	w.change(&w.all, false)
}

// withLeasesOf returns a new record with the data of the leases of the instance that it replaces.
func withLeasesOf(old *instance, s *record.Service) *instance {
	in := &instance{Service: s}
	if old == nil {
		return in
	}
	in.deadline = old.deadline
	for _, was := range old.Checks {
		if _, leased := old.recorded[was.Id]; leased {
			in.showOutput(was.Id, &was.Output)
		}
	}
	return in
}

// showOutput gives a check the output of its lease, or that of its record if output is nil.
func (in *instance) showOutput(id string, output *string) {
	c := CheckWithID(in.Service, id)
	if c == nil {
		return
	}
	recorded, leased := in.recorded[id]
	if !leased {
		recorded = c.Output
	}
	if output == nil {
		c.Output = recorded
		delete(in.recorded, id)
		return
	}
	if in.recorded == nil {
		in.recorded = map[string]string{}
	}
	in.recorded[id] = recorded
	c.Output = *output
}

// mark adds a key to an index or removes it. It copies no nodes if the index stays the same.
func mark(index tree[struct{}], key string, present bool) {
	switch _, has := index.Get(key); {
	case present && !has:
		index.Set(key, struct{}{})
	case has && !present:
		index.Delete(key)
	}
}

// place updates the indexes by node for an instance that was replaced. Either record may be nil.
func (w *writer) place(name, key string, was, now *record.Service) {
	moved := was == nil || now == nil || !keys.SameName(was.Node, now.Node)
	noteMove := func(n *node) {
		if moved {
			n.placed = w.index
		}
	}
	if was != nil && moved {
		w.onNode.Delete(under(was.Node) + key)
		count(w.servicesOn, under(was.Node)+name, -1)
		w.changeNode(keys.Fold(was.Node), false, noteMove)
	}
	if now == nil {
		return
	}
	if moved {
		w.onNode.Set(under(now.Node)+key, struct{}{})
		count(w.servicesOn, under(now.Node)+name, 1)
	}
	w.changeNode(keys.Fold(now.Node), false, noteMove)
}

// summarize updates a service for an instance that was replaced. Either record may be nil.
func (w *writer) summarize(name string, was, now *record.Service) {
	service := w.services.at(name)
	listChanged := false // the list of all names and their tags, see Scope.Names
	for tag, n := range tagChanges(was.GetTags(), now.GetTags()) {
		addedOrRemoved := count(w.tags, name+sep+tag, n)
		listChanged = listChanged || addedOrRemoved
	}
	add := func(s *record.Service, n int) {
		if s == nil {
			return
		}
		service.Instances += n
		ip, err := netip.ParseAddr(s.Address)
		if err == nil && ip.Is4() && !s.InheritsAddress && TaggedAddress(s, LANIPv6) == "" {
			service.IPv4 += n
		}
	}
	add(now, 1)
	add(was, -1)
	if _, first, ok := w.instances.first(name + sep); ok {
		listChanged = listChanged || service.Name != first.Name
		service.Name = first.Name
		w.change(&service.version, false)
		w.services.Set(name, service)
	} else {
		listChanged = true
		w.end(service.version)
		w.services.Delete(name)
		w.noteRemoval(name)
	}
	if listChanged {
		w.change(&w.names, false)
	}
}

// tagChanges returns by how much the count of each tag changes. It omits the tags that stay,
// because each change of the index copies nodes of its tree.
func tagChanges(was, now []string) map[string]int {
	if slices.Equal(was, now) {
		return nil
	}
	changes := map[string]int{}
	for _, tag := range now {
		changes[tag]++
	}
	for _, tag := range was {
		changes[tag]--
		if changes[tag] == 0 {
			delete(changes, tag)
		}
	}
	return changes
}

func (w *writer) changeService(name string, output bool) {
	service := w.services.at(name)
	w.change(&service.version, output)
	w.services.Set(name, service)
}

// changeNode advances the version of a node, after edit has changed the node unless edit is nil.
func (w *writer) changeNode(id string, output bool, edit func(*node)) {
	n, known := w.nodes.Get(id)
	if !known {
		n.placed = w.index // it may have had instances before it was removed
	}
	if edit != nil {
		edit(&n)
	}
	_, _, failing := w.failingChecks.first(id + sep)
	mark(w.failingNodes, id, failing || n.status() != record.Status_PASSING)
	if n.record == nil && !w.InUse(id) {
		w.end(n.version)
		w.nodes.Delete(id)
		return
	}
	w.change(&n.version, output)
	w.nodes.Set(id, n)
}

// changeNodeItself is changeNode for a change of the node's record or checks, not of an instance.
// With inServices it also changes the services on the node, whose responses contain the record and
// the inherited checks.
func (w *writer) changeNodeItself(id string, output, inServices bool, edit func(*node)) {
	w.changeNode(id, output, edit)
	w.change(&w.all, output)
	if !inServices {
		return
	}
	for name := range w.servicesOn.prefix(id + sep) {
		w.changeService(name, output)
	}
}

// setNode replaces the record of a node by n, or deletes it if n is nil.
func (w *writer) setNode(id string, n *record.Node) {
	was := w.nodes.at(id).record
	if was == nil && n == nil {
		return
	}
	// The names can select one node before the change and another one after it.
	w.changeNamed(was, n)
	w.indexNode(id, was, -1)
	w.indexNode(id, n, 1)
	w.changeNamed(was, n)
	w.changeNodeItself(id, false, true, func(have *node) {
		have.record = n
		if was.GetLost() && !n.GetLost() {
			have.reachableSince = w.index
		}
	})
	w.change(&w.nodeRecords, false)
	if was.GetMember() != n.GetMember() { // MemberService may appear or disappear
		w.change(&w.names, false)
	}
}

// changeNamed advances the versions of the nodes that the names and UUIDs of records select.
// Several nodes may have the same one, so a change of one node can make it select another.
func (w *writer) changeNamed(records ...*record.Node) {
	for _, r := range records {
		for _, name := range [...]string{r.GetName(), r.GetUuid()} {
			if n := w.NodeNamed(name); n != nil {
				w.changeNode(keys.Fold(n.Id), false, nil)
			}
		}
	}
}

// indexNode adds a record to the indexes of nodes if sign is 1, and removes it if sign is -1.
func (w *writer) indexNode(id string, n *record.Node, sign int) {
	if n == nil {
		return
	}
	mark(w.nodeNames, under(n.Name)+id, sign > 0)
	mark(w.nodeUUIDs, n.Uuid+sep+id, sign > 0 && n.Uuid != "")
	mark(w.members, id, sign > 0 && (n.Member || Former(n)))
	for _, domain, ok := strings.Cut(keys.Fold(n.Name), "."); ok; _, domain, ok = strings.Cut(domain, ".") {
		count(w.domains, domain, sign)
	}
}

// setNodeCheck replaces a check of a node by c, or deletes it if c is nil.
func (w *writer) setNodeCheck(id, key string, c *record.Check) {
	old := cmp.Or(w.nodeChecks.at(key), &nodeCheck{})
	if c == nil {
		w.nodeChecks.Delete(key)
	} else {
		next := &nodeCheck{Check: c, healthySince: w.healthySince(old.Check, c, old.healthySince)}
		if old.recorded != nil { // readers still see the output of the lease
			next.recorded = new(c.Output)
			c.Output = old.Output
		}
		w.nodeChecks.Set(key, next)
	}
	mark(w.failingChecks, key, c.GetStatus() > record.Status_PASSING)
	counts := inherited(id, key[len(id+sep):])
	w.changeNodeItself(id, false, counts, func(n *node) {
		n.count(old.GetStatus(), counts, -1)
		n.count(c.GetStatus(), counts, 1)
	})
	w.nodeChecksIndex = w.index
}

func (n *node) count(status record.Status, isInherited bool, by int) {
	if isInherited && status == record.Status_WARNING {
		n.warning += by
	}
	if isInherited && status == record.Status_CRITICAL {
		n.critical += by
	}
}

// setLease applies the lease of an instance or a check, or its deletion if l is nil.
func (w *writer) setLease(of keys.Subject, l *record.Lease) {
	var output *string
	if l != nil {
		output = l.Output
	}
	if of.Node != "" {
		w.setNodeOutput(of.Node, of.Node+sep+of.Check, output)
		return
	}
	key := of.Service + sep + of.Instance
	old := w.instances.at(key)
	if old == nil {
		return
	}
	next := *old
	if of.Check == "" {
		next.deadline = l.GetDeadline()
		w.instances.Set(key, &next)
		return
	}
	if _, leased := old.recorded[of.Check]; isShown(CheckWithID(old.Service, of.Check), leased, output) {
		return
	}
	// Earlier states share the record and the map.
	next.Service = proto.CloneOf(old.Service)
	next.recorded = maps.Clone(old.recorded)
	next.showOutput(of.Check, output)
	w.instances.Set(key, &next)
	w.changeService(of.Service, true)
	w.changeNode(keys.Fold(old.Node), true, nil)
	w.change(&w.all, true)
}

// isShown reports whether a check needs no change for the output in its lease. leased says whether
// its present output comes from the lease.
func isShown(c *record.Check, leased bool, output *string) bool {
	switch {
	case c == nil:
		return true
	case output == nil:
		return !leased
	}
	return leased && *output == c.Output
}

func (w *writer) setNodeOutput(id, key string, output *string) {
	old := w.nodeChecks.at(key)
	if old == nil || isShown(old.Check, old.recorded != nil, output) {
		return
	}
	next := &nodeCheck{Check: proto.CloneOf(old.Check), healthySince: old.healthySince}
	recorded := cmp.Or(old.recorded, &old.Output)
	next.Output = *cmp.Or(output, recorded)
	if output != nil {
		next.recorded = new(*recorded)
	}
	w.nodeChecks.Set(key, next)
	w.changeNodeItself(id, true, inherited(id, old.Id), nil)
}
