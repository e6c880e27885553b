package catalog

import (
	"context"
	"time"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/edit"
	"github.com/neogan74/konsul/consul/hostapi"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// The operations in this file are those of a server for host agents. docs/host-agent.md
// has the contract. Write access to a host replaces the permissions for its single records
// (request.ApplyAsOwner), so these operations must change only the records of that host.

const (
	// HostTTL is the duration of a host's lease, in cluster time.
	HostTTL = 12 * time.Second
	// MaxHostRecords bounds the instances of a host agent, and the checks of its node.
	MaxHostRecords = 1024
	// MaxListedInstances bounds the instances in the response to a renewal. It is above the number
	// that an agent can have with its reserve for small tenants.
	MaxListedInstances = 2 * MaxHostRecords
	// renewalStep is the interval at which a server proposes the renewals of idle hosts.
	renewalStep = 50 * time.Millisecond
)

func onHost(name string) permission.Permission {
	return permission.OnNamed(acl.Hosts, acl.Write).For([]byte(name))
}

// RenewHost registers the node of a host agent and renews its lease. It takes over a node of that
// name unless that is a server or another host with a valid lease. It needs write access to the
// host. A renewal with a version registers nothing, so a delayed one cannot undo LeaveHost. Error:
// host_conflict.
func (s *Server) RenewHost(
	ctx context.Context, c *request.Caller, name string, in hostapi.HostRenewal,
) (hostapi.HostState, error) {
	if err := request.Require(c, onHost(name)); err != nil {
		return hostapi.HostState{}, err
	}
	c.IdempotencyKey = "" // further entries would get the result of the first one
	if renewed, err := s.renewUnchanged(ctx, c, name, in); renewed || err != nil {
		return hostapi.HostState{Alive: true, Version: in.Version}, err
	}
	var removed, last []string
	register := func(e *edit.Edit) (err error) {
		last, err = registerHost(e, name, in)
		return err
	}
	for {
		if err := s.editHost(ctx, c, name, register, request.ApplyAsOwner); err != nil {
			return hostapi.HostState{}, err
		}
		if len(last) == 0 {
			break
		}
		removed = append(removed, last...)
		removed = removed[:min(len(removed), MaxListedInstances)]
	}
	state, err := s.store.Linearizable(ctx, c)
	if err != nil {
		return hostapi.HostState{}, err
	}
	n, err := hostNodeAt(state, name, in.ID, in.Address)
	if err != nil {
		return hostapi.HostState{}, err
	}
	out := hostapi.HostState{Version: state.Version(registrystate.Scope{NodeID: n.Id}).Index, Removed: removed}
	if alive(state, n) || in.Revive {
		out.Alive, err = s.renewLease(ctx, c, state, n)
	}
	out.Records = hostRecords(state, n.Id)
	return out, err
}

// renewUnchanged renews the lease if this node's own state has the version that the agent knows.
// Most renewals end here.
func (s *Server) renewUnchanged(
	ctx context.Context, c *request.Caller, name string, in hostapi.HostRenewal,
) (bool, error) {
	if in.Version == 0 {
		return false, nil
	}
	// Renewals arrive one by one, and a round of Raft costs far more than an entry. Those that wait
	// for the same instant share a round. If ctx ends, the next step reports that.
	_ = sleep.For(ctx, time.Until(time.Now().Truncate(renewalStep).Add(renewalStep)))
	state, err := s.store.Newest(ctx)
	if err != nil {
		return false, nil //nolint:nilerr // the full renewal waits for the state
	}
	n, _ := hostNodeAt(state, name, in.ID, in.Address)
	if n == nil || state.Version(registrystate.Scope{NodeID: n.Id}).Index != in.Version || !alive(state, n) {
		return false, nil
	}
	renewed, err := s.renewLease(ctx, c, state, n)
	if renewed {
		request.SkipAudit(c) // thousands of idle hosts would fill the audit log
	}
	return renewed, err
}

// LeaveHost takes a host out of discovery. The leader then ends its sessions and removes it from
// the registry. LeaveHost does nothing if the node is gone or has another id. It needs write access
// to the host. Error: host_conflict, if the node has a valid lease at another address.
func (s *Server) LeaveHost(ctx context.Context, c *request.Caller, name string, in hostapi.HostLeave) error {
	if err := request.Require(c, onHost(name)); err != nil {
		return err
	}
	if in.ID == "" || in.Address == "" {
		return apierror.BadRequest("a host needs its id and its address to leave")
	}
	c.IdempotencyKey = "" // a retry after a conflict would get the result of the first entry
	leave := func(e *edit.Edit) error {
		n, _ := hostNode(e.Before(), name, in.ID)
		if n == nil {
			return nil
		}
		if n.Address != in.Address && alive(e.Before(), n) { // one agent may be a copy of the other
			return hostConflict("the host at %s has the name %q and a valid lease", n.Address, name)
		}
		e.ReleaseHost(n)
		return nil
	}
	return s.editHost(ctx, c, name, leave, request.ApplyAsOwner)
}

// editHost is proposeEdit for changes that are only right while the node and the lease of a host
// stay as fn has seen them. Otherwise an instance could arrive after its host has left, and be
// healthy for ever.
func (s *Server) editHost(ctx context.Context, c *request.Caller, name string, fn EditFunc, apply applyFunc) error {
	var before *registrystate.State
	noting := func(e *edit.Edit) error {
		before = e.Before()
		return fn(e)
	}
	expecting := func(
		ctx context.Context, backend *request.Backend, c *request.Caller, b *command.Batch,
	) (*command.Result, error) {
		if n := before.NodeNamed(name); n != nil {
			b.Expect = append(b.Expect, expectHost(before, n)...)
		}
		return apply(ctx, backend, c, b)
	}
	return s.store.proposeEdit(ctx, c, noting, expecting)
}

// hostExpectations is the number of conditions that expectHost returns.
const hostExpectations = 2

// expectHost returns the conditions that a node and the status of its lease are those of state.
func expectHost(state *registrystate.State, n *record.Node) []*command.Expect {
	return []*command.Expect{
		{Node: n.Id, ModifyIndex: n.ModifyIndex},
		{
			Node:        n.Id,
			Check:       registrystate.SerfHealth,
			ModifyIndex: state.NodeCheck(n.Id, registrystate.SerfHealth).GetModifyIndex(),
		},
	}
}

func hostConflict(format string, args ...any) error {
	return apierror.New("host_conflict", format, args...)
}

// hostNode returns the node that the agent with an id has registered.
func hostNode(state *registrystate.State, name, id string) (*record.Node, error) {
	n := state.NodeNamed(name)
	if n == nil || id == "" || n.Uuid != id || !keys.SameName(n.Name, name) || state.HostLease(n.Id) == nil {
		return nil, hostConflict("host %q is not registered with the id %.40q: renew its lease without a version",
			name, id)
	}
	return n, nil
}

// hostNodeAt is hostNode for an agent with an address.
func hostNodeAt(state *registrystate.State, name, id, address string) (*record.Node, error) {
	n, err := hostNode(state, name, id)
	if err == nil && n.Address != address {
		return nil, hostConflict("host %q is not registered with the address %.100q: renew its lease without a version",
			name, address)
	}
	return n, err
}

func alive(state *registrystate.State, n *record.Node) bool {
	return state.HostLease(n.GetId()).GetStatus() == record.Status_PASSING
}

// renewLease reports false if the node or the status of its lease has changed since state.
func (s *Server) renewLease(
	ctx context.Context, c *request.Caller, state *registrystate.State, n *record.Node,
) (bool, error) {
	res, err := request.ApplyAsOwner(ctx, s.backend, c, &command.Batch{
		Expect: expectHost(state, n),
		Parts: []*command.Part{{CheckUpdate: &command.CheckUpdate{
			Node: n.Id, Id: registrystate.SerfHealth, Status: record.Status_PASSING, Output: registrystate.AgentAlive,
		}}},
		UseReserve: true,
	})
	if res.GetCode() == command.Result_CAS_CONFLICT {
		return false, nil
	}
	return err == nil, err
}

// registerHost writes the record of a host and the definition of its lease.
//
// A node that passes to another agent or address first loses the instances that the caller may not
// write. An agent that has their tokens registers them again. If registerHost has only removed
// some, it returns their ids and must run again.
func registerHost(e *edit.Edit, name string, in hostapi.HostRenewal) (removed []string, err error) {
	if id, err := uuid.Parse(in.ID); err != nil || id.String() != in.ID || in.Address == "" {
		return nil, apierror.BadRequest("a host needs an address, and a UUID in lower case as its id")
	}
	if in.Version != 0 {
		if _, err := hostNodeAt(e.Before(), name, in.ID, in.Address); err != nil {
			return nil, err
		}
	}
	have := e.Node(name)
	takesOver := have != nil && (have.Uuid != in.ID || have.Address != in.Address)
	switch other := e.Before().NodeNamed(in.ID); {
	case have.IsAgent(), record.NamesShared(name), have != nil && !keys.SameName(have.Name, name):
		return nil, hostConflict("the name %q belongs to a server or is the id of a node: "+
			"choose another with --node-name", name)
	case other != nil && other.Id != have.GetId():
		return nil, hostConflict("another node has the id %s: start the agent with an empty data directory", in.ID)
	case takesOver && alive(e.Before(), have):
		return nil, hostConflict("the host at %s has the name %q and a valid lease: "+
			"stop its agent, or choose another name with --node-name", have.Address, name)
	}
	if takesOver {
		removed = e.RemoveForeignInstances(have.Id, command.MaxParts-hostExpectations)
		if len(removed) > 0 {
			return removed, nil
		}
	}
	node := &record.Node{Name: name, Address: in.Address, Uuid: in.ID, Meta: record.PairsOf(in.Meta)}
	e.SetHost(node, HostTTL, time.Duration(in.RemoveAfter))
	return nil, nil
}

// hostRecords lists a bounded number of records. An agent removes those that it does not have, and
// then gets further ones.
func hostRecords(state *registrystate.State, node string) *hostapi.HostRecords {
	all := &hostapi.HostRecords{Instances: map[string]string{}, Checks: map[string]string{}}
	for in := range state.InstancesOn(node) {
		all.Instances[registrystate.ServiceID(in.Service)] = hostapi.InstanceFingerprint(in.Service)
		if len(all.Instances) == MaxListedInstances {
			break
		}
	}
	for _, check := range state.NodeChecks(node) {
		if check.Id == registrystate.SerfHealth {
			continue
		}
		all.Checks[check.Id] = hostapi.CheckFingerprint(check)
		if len(all.Checks) > MaxHostRecords {
			break
		}
	}
	return all
}

// HostChange writes or removes one record of a host. All ids are node-local, and all checks
// are passive.
type HostChange struct {
	// ID is that of RenewHost.
	ID                          string
	Instance                    *record.Service
	Check                       *record.Check
	RemoveInstance, RemoveCheck string
	// KeepTags ignores the tags of Instance if the registry has that instance already.
	KeepTags bool
	// Failed says that RemoveInstance was critical for too long, so that it counts as expired.
	Failed bool
}

// ChangeHost applies a change of a host agent. A new definition of an instance needs write access
// to its service. New results of its checks, and all other changes, need write access to the host.
// So a host cannot pose as a service for which it has no token. Error: host_conflict.
func (s *Server) ChangeHost(ctx context.Context, c *request.Caller, name string, in HostChange) error {
	checks := in.Instance.GetChecks()
	if in.Check != nil {
		checks = []*record.Check{in.Check}
	}
	for _, check := range checks {
		if check.Kind != record.Check_PASSIVE {
			return apierror.BadRequest("check %.100q of a host is not passive", check.Id)
		}
		check.NodeScoped = true
		check.Output = command.CutOutput(check.Output)
	}
	if err := RefuseBuiltInCheck(in.Check.GetId() + in.RemoveCheck); err != nil {
		return err
	}
	// A token for the service is authorized part by part, like that of any other client.
	required, apply := onHost(name), request.ApplyAsOwner
	forService := permission.OnService(in.Instance.GetName(), acl.Write)
	if in.Instance != nil && c.Allows(forService) {
		required, apply = forService, applyBatch
	}
	if err := request.Require(c, required); err != nil {
		return err
	}
	return s.editHost(ctx, c, name, func(e *edit.Edit) error { return changeHost(c, e, name, in) }, apply)
}

// RefuseBuiltInCheck protects the lease of a host, which is a check with such an id.
func RefuseBuiltInCheck(id string) error {
	if record.BuiltInCheck(id) {
		return apierror.BadRequest("the check id %s is reserved: choose another", id)
	}
	return nil
}

func changeHost(c *request.Caller, e *edit.Edit, name string, in HostChange) error {
	n, err := hostNode(e.Before(), name, in.ID)
	switch {
	case err != nil:
		return err
	case in.Instance != nil:
		return setHostInstance(c, e, n, in.Instance, in.KeepTags)
	case in.Check != nil:
		return setHostCheck(e, n, in.Check)
	case in.RemoveInstance != "":
		e.RemoveHostInstance(n.Id, in.RemoveInstance, in.Failed)
	default:
		e.RemoveHostCheck(n.Id, in.RemoveCheck)
	}
	return nil
}

func setHostCheck(e *edit.Edit, n *record.Node, check *record.Check) error {
	if e.Before().NodeCheck(n.Id, check.Id) == nil {
		others := 0
		for range e.Before().NodeChecks(n.Id) {
			others++
		}
		if others > MaxHostRecords { // one is the lease
			return apierror.New("limit_reached", "a host may have at most %d checks of its node: deregister some",
				MaxHostRecords)
		}
	}
	e.SetHostCheck(n.Id, proto.CloneOf(check))
	return nil
}

func setHostInstance(c *request.Caller, e *edit.Edit, n *record.Node, in *record.Service, keepTags bool) error {
	// The id of a host is no secret, so another agent may have taken over the node with the same
	// id. A delayed change of the former agent must not place its instance at the new address.
	if in.InheritsAddress && in.Address != "" && in.Address != n.Address {
		return hostConflict("host %q is not registered with the address %.100q: renew its lease first",
			n.Name, in.Address)
	}
	// The request has a whole record, but an agent may choose only these fields.
	s := proto.CloneOf(&record.Service{
		Name: in.Name, Id: in.Id, Address: in.Address, InheritsAddress: in.InheritsAddress, Port: in.Port,
		Tags: in.Tags, Meta: in.Meta, Weights: in.Weights, Extra: in.Extra, Checks: in.Checks,
	})
	s.DependsOnNode = true
	if old := e.Before().LocalInstance(n.Id, s.Id).Service; keepTags && keys.SameName(old.GetName(), s.Name) {
		s.Tags = old.GetTags()
	}
	registrystate.Place(s, n)
	newDefinition, err := e.SetHostInstance(s)
	if err != nil || !newDefinition {
		return err
	}
	return request.Check(c, permission.OnService(s.Name, acl.Write))
}
