package transfer

import (
	"cmp"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// maxPendingBytes bounds the instances that wait for the validation of the next ones.
const maxPendingBytes = 1 << 20

// Node imports a node and its checks. The record of a member is never changed. The checks of a
// member go to the node with the same name. Without one they are refused: on another node, a check
// such as a maintenance would make the wrong instances unhealthy, and without it they look healthy.
func (im *Importer) Node(n ExportedNode) error {
	n.Id = n.Name
	if record.NamesShared(n.Name) {
		n.Node = record.Shared() // only its checks are imported
		registry.PinLoopback(im.nodeID, n.Id, n.Checks...)
	} else if err := command.Validate(command.Type_TYPE_NODE_SET, n.Node); err != nil {
		return err
	}
	for _, check := range n.Checks {
		set := &command.CheckSet{Node: n.Id, Check: check.Definition()}
		if err := command.Validate(command.Type_TYPE_CHECK_SET, set); err != nil {
			return err
		}
	}
	if len(im.options.Prefix) > 0 {
		return nil
	}
	if err := cmp.Or(im.mayRegister(n.Checks), im.readNodes()); err != nil {
		return err
	}
	have := im.nodeNamed(n.Name)
	setsRecord := !n.IsAgent() && (have == nil || external(have))
	switch {
	case have != nil:
		n.Id = have.Id
	case n.Member && keys.SameName(n.Name, im.thisNode().Name): // it has not registered itself yet
		n.Id = im.thisNode().Id
	case n.Member && len(n.Checks) > 0:
		return apierror.BadRequest(`the document has checks of the member %q, but no node here has that name: `+
			`rename it in the document, or remove it from "nodes"`, n.Name)
	case n.Member:
		im.result.Skipped++
		return nil
	case im.state.Node(n.Id).Registered() || keys.SameName(n.Id, im.thisNode().Id): // a member has the name for an id
		n.Id = "node:" + n.Id
	}
	wanted, err := im.wants("node", n.Name, func(state *registrystate.State) bool {
		if setsRecord {
			return have != nil
		}
		return slices.ContainsFunc(n.Checks, func(c *record.Check) bool { return state.NodeCheck(n.Id, c.Id) != nil })
	})
	if err != nil || !wanted {
		return err
	}
	return im.applyNode(n, setsRecord)
}

func (im *Importer) applyNode(n ExportedNode, setsRecord bool) error {
	if setsRecord {
		if _, err := im.apply(n.Node); err != nil {
			return err
		}
		if !im.options.DryRun { // nothing else would bound the memory of a dry run
			im.nodes[keys.Fold(n.Name)] = &record.Node{Id: n.Id, Name: n.Name}
		}
	}
	for _, check := range n.Checks {
		set := &command.Part{CheckSet: &command.CheckSet{Node: n.Id, Check: check.Definition()}}
		if err := im.register(set, &command.CheckUpdate{Node: n.Id}, check); err != nil {
			return err
		}
	}
	im.result.Nodes++
	return nil
}

// Service imports a service. read must call add for each instance, whose field Node is as in
// Exporter.Services. Each instance is a log entry of its own, and its TTL starts again. Instances
// are validated and authorized in chunks, so an error in a small service leaves all of it
// unchanged.
func (im *Importer) Service(name string, read func(add func(*record.Service) error) error) error {
	si := serviceImport{Importer: im, wanted: len(im.options.Prefix) == 0, taken: map[[2]string]bool{}}
	var err error
	if si.wanted {
		si.wanted, err = im.wants("service", name, func(state *registrystate.State) bool {
			return state.Service(name).Instances > 0
		})
	}
	if err == nil && si.wanted {
		err = im.readNodes()
	}
	if err == nil {
		err = read(si.add)
	}
	if err == nil {
		err = si.flush()
	}
	if err == nil && si.wanted {
		im.result.Services++
		if im.state.Service(name).Instances > 0 {
			im.result.UpdatedServices++
		}
	}
	return err
}

// serviceImport is the import of one service.
type serviceImport struct {
	*Importer
	wanted bool // otherwise the instances are only validated

	pending []*record.Service
	bytes   int
	// taken has the nodes and node-local ids of the instances so far.
	taken map[[2]string]bool
}

func (si *serviceImport) add(s *record.Service) error {
	if err := command.Validate(command.Type_TYPE_SERVICE_SET, s.Definition()); err != nil || !si.wanted {
		return err
	}
	repeated := si.seenInstances.again([]byte(keys.Fold(s.Name) + "/" + s.Id))
	if repeated {
		return apierror.BadRequest("the document has the instance %q twice: remove one, or give it another id", s.Id)
	}
	if err := cmp.Or(si.mayRegister(s.Checks), si.assignNode(s)); err != nil {
		return err
	}
	registry.PinLoopback(si.nodeID, s.Node, s.Checks...)
	si.pending = append(si.pending, s)
	si.bytes += proto.Size(s)
	if len(si.pending) < command.MaxOps && si.bytes < maxPendingBytes {
		return nil
	}
	return si.flush()
}

// assignNode replaces the name of the instance's node by an id: that of the node with the name, or
// else that of this node. An instance without a node belongs to the shared node.
func (si *serviceImport) assignNode(s *record.Service) error {
	if s.Node == "" || si.options.DryRun { // nothing else would bound si.taken in a dry run
		s.Node = record.SharedNode
		return nil
	}
	n := si.nodeNamed(s.Node)
	if n == nil {
		n = si.thisNode()
		// The program still runs at the address of the old node.
		s.InheritsAddress = s.InheritsAddress && (s.Address == "" || s.Address == n.Address)
	}
	s.Node = n.Id
	if si.taken[[2]string{s.Node, registrystate.ServiceID(s)}] { // instances of several nodes meet here
		s.LocalId = ""
	}
	si.taken[[2]string{s.Node, registrystate.ServiceID(s)}] = true
	return nil
}

func (si *serviceImport) flush() error {
	for _, s := range si.pending {
		set := &command.Part{ServiceSet: s.Definition()}
		err := si.register(set, &command.CheckUpdate{Service: s.Name, Instance: s.Id}, s.Checks...)
		if err != nil {
			return err
		}
	}
	si.pending, si.bytes = nil, 0
	return nil
}

// register applies a registration together with the results of its passive checks, which nothing
// else would restore. owner names the instance or the node of the checks.
func (im *Importer) register(set *command.Part, owner *command.CheckUpdate, checks ...*record.Check) error {
	if err := im.mayRegister(checks); err != nil { // the policy may have changed within the chunk
		return err
	}
	b := &command.Batch{Parts: []*command.Part{set}}
	for _, c := range checks {
		if c.Kind == record.Check_PASSIVE {
			update := proto.CloneOf(owner)
			update.Id = c.Id
			update.Status = cmp.Or(c.Status, record.Status_CRITICAL)
			update.Output = command.CutOutput(c.Output)
			b.Parts = append(b.Parts, &command.Part{CheckUpdate: update})
		}
	}
	_, err := im.apply(b)
	return err
}

// mayRegister refuses redacted checks, checks the token again, and requires checks: write for
// checks that a member runs.
func (im *Importer) mayRegister(checks []*record.Check) error {
	for _, c := range checks {
		if string(c.Extra) == redacted {
			return apierror.BadRequest(`the export omits the secrets of check %q: `+
				`export again with checks: write and write access to the service, `+
				`or complete the check and remove its field "extra"`, c.Id)
		}
	}
	if err := request.Recheck(im.c); err != nil || !slices.ContainsFunc(checks, (*record.Check).Active) {
		return err
	}
	return request.Check(im.c, permission.On(acl.Checks, acl.Write))
}

// wants reports whether to import a service or a node, according to OnConflict.
func (im *Importer) wants(kind, name string, exists func(*registrystate.State) bool) (bool, error) {
	if im.options.OnConflict == wire.Overwrite {
		return true, nil
	}
	if state, err := im.w.State(); err != nil || !exists(state) {
		return err == nil, err
	}
	if im.options.OnConflict == wire.Skip {
		im.result.Skipped++
		return false, nil
	}
	e := apierror.New("exists", "%s %q exists already, and on_conflict=fail", kind, name)
	e.Field = kind + "s." + name
	return false, e
}

// readNodes sets im.state once.
func (im *Importer) readNodes() (err error) {
	if im.state == nil {
		im.state, err = im.w.State()
		im.nodes = map[string]*record.Node{}
	}
	return err
}

// nodeNamed returns an imported node or one of the cluster; nil if there is none.
func (im *Importer) nodeNamed(name string) *record.Node {
	return cmp.Or(im.nodes[keys.Fold(name)], im.state.NodeNamed(name))
}

func (im *Importer) thisNode() *record.Node { return im.state.Node(im.nodeID) }
