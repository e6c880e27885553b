package catalog

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/consul/edit"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
	"github.com/neogan74/konsul/service/request"
)

// Op is an operation of a transaction on a node, an instance or a check. It is about the
// node if Instance and Check are nil. Ids are node-local.
type Op struct {
	// Verb is get, set, cas, delete or delete-cas.
	Verb string
	// ModifyIndex is the index that cas and delete-cas expect.
	ModifyIndex uint64
	// Node needs only its name, unless the operation writes the node.
	Node     *record.Node
	Instance *record.Service
	Check    *Check
}

// Writes reports whether the operation stores its record.
func (op *Op) Writes() bool { return op.Verb == "set" || op.Verb == "cas" }

func (op *Op) deletes() bool { return op.Verb == "delete" || op.Verb == "delete-cas" }

// RecordKind says whether an Op is about a node, an instance or a check.
type RecordKind int

// The kinds of records.
const (
	NodeRecord RecordKind = iota
	InstanceRecord
	CheckRecord
)

// OpResult names the record that an Op returns.
type OpResult struct {
	Kind RecordKind

	node     string          // its id
	instance *record.Service // for an instance and its checks
	check    string          // a node-local id
}

// Read returns the id of the node, and the instance and the check in v, a view of the state after
// the transaction. They are nil if the result has none, or if a later operation has removed them.
func (r *OpResult) Read(v request.View) (node string, instance *record.Service, check *record.Check, err error) {
	if r.instance != nil {
		instance, err = v.Instance(r.instance.Name, r.instance.Id)
		return r.node, instance, registrystate.LocalCheck(instance, r.check), err
	}
	if r.Kind == CheckRecord {
		check, err = v.NodeCheck(r.node, r.check)
	}
	return r.node, nil, check, err
}

// Txn is the registry's part of a transaction.
type Txn struct {
	backend *request.Backend
	caller  *request.Caller
	edit    *edit.Edit
	// read has the stored records on which a condition depends.
	read []*command.Expect
}

// Begin starts a transaction on the current state.
func (s *Server) Begin(ctx context.Context, c *request.Caller) (*Txn, error) {
	state, err := s.store.stateForEdit(ctx, c)
	if err != nil {
		return nil, err
	}
	return &Txn{backend: s.backend, caller: c, edit: edit.New(state, permissionsOf{c})}, nil
}

// Writes reports whether the operations so far change a record.
func (t *Txn) Writes() bool { return len(registry.BatchOf(t.edit.Changes()).Parts) > 0 }

// Commit is KV.Txn for an entry that also has the changes of the registry. keys has no Else and may
// be empty. If a record has changed since Begin, or a Compare does not hold, nothing is applied and
// the result has not Succeeded.
func (t *Txn) Commit(ctx context.Context, keys *command.Txn) (*command.Result, error) {
	if err := request.ExpectValues(t.caller, keys); err != nil {
		return nil, err
	}
	b := registry.BatchOf(t.edit.Changes())
	for _, e := range t.read { // the batch expects only the records that it changes
		if !slices.ContainsFunc(b.Expect, func(have *command.Expect) bool { return proto.Equal(have, e) }) {
			b.Expect = append(b.Expect, e)
		}
	}
	if len(keys.Compare)+len(keys.Then) > 0 {
		b.Parts = append(b.Parts, &command.Part{Txn: keys})
	}
	res, err := request.Apply(ctx, t.backend, t.caller, b)
	last := new(command.Result)
	if n := len(res.GetParts()); n > 0 {
		last = res.Parts[n-1]
	}
	switch {
	case err == nil:
		last.Index = res.Index
		return last, nil
	case res.GetCode() == command.Result_CAS_CONFLICT && !last.Succeeded:
		return last, nil
	}
	return last, err
}

// Do checks an operation against the state so far, and adds its changes. A deletion has no result.
// failure is the reason if a condition of the operation does not hold. A write needs the
// permissions of RegisterInCatalog. A hidden record counts as missing, but Commit refuses its
// deletion.
func (t *Txn) Do(op *Op) (result *OpResult, failure string, err error) {
	// The permission comes first, because a failure says whether the record exists.
	if op.Verb != "get" {
		if err := request.Require(t.caller, t.permissionFor(op)); err != nil {
			return nil, "", err
		}
	}
	switch n := t.edit.Node(op.Node.Name); {
	case op.Instance == nil && op.Check == nil:
		result, failure, err = t.doOnNode(op, n)
	case n == nil:
		failure = fmt.Sprintf("node %q doesn't exist", op.Node.Name)
	case op.Instance != nil:
		result, failure, err = t.doOnInstance(op, n)
	default:
		result, failure, err = t.doOnCheck(op, n)
	}
	if result != nil && (op.Verb == "get" || op.Verb == "cas") {
		t.dependOn(result)
	}
	return result, failure, editError(t.caller, err)
}

// dependOn makes Commit fail if a record that was stored at Begin has changed since.
func (t *Txn) dependOn(r *OpResult) {
	state := t.edit.Before()
	e := &command.Expect{Node: r.node, Check: r.check}
	switch {
	case r.instance != nil:
		e = &command.Expect{Service: r.instance.Name, Instance: r.instance.Id}
		e.ModifyIndex = state.Instance(e.Service, e.Instance).GetModifyIndex()
	case r.Kind == CheckRecord:
		e.ModifyIndex = state.NodeCheck(r.node, r.check).GetModifyIndex()
	default:
		e.ModifyIndex = state.Node(r.node).GetModifyIndex()
	}
	if e.ModifyIndex != 0 {
		t.read = append(t.read, e)
	}
}

func (t *Txn) permissionFor(op *Op) permission.Permission {
	checks := permission.On(acl.Checks, acl.Write)
	switch {
	case op.Instance.GetName() != "":
		return permission.OnService(op.Instance.Name, acl.Write)
	case op.Instance != nil, op.Check != nil && !t.caller.Allows(checks):
		return permission.OnEach(acl.Write, acl.Services)
	}
	return checks
}

// failure returns the reason why the operation cannot run on a record; "" = it can. modifyIndex is
// 0 if the record is missing or new. The texts are Consul's.
func (op *Op) failure(subject string, exists bool, modifyIndex uint64) string {
	switch stale := modifyIndex != op.ModifyIndex; {
	case op.Verb == "get" && !exists:
		return subject + " doesn't exist"
	case op.Verb == "cas" && stale:
		return fmt.Sprintf("failed to set %s, index is stale", subject)
	case op.Verb == "delete-cas" && (stale || !exists):
		return fmt.Sprintf("failed to delete %s, index is stale", subject)
	case op.Verb != "get" && !op.Writes() && !op.deletes():
		return fmt.Sprintf("unknown verb %q for %s", op.Verb, subject)
	}
	return ""
}

func (t *Txn) doOnNode(op *Op, n *record.Node) (*OpResult, string, error) {
	subject := fmt.Sprintf("node %q", op.Node.Name)
	switch failure := op.failure(subject, seesNode(t.caller, n), n.GetModifyIndex()); {
	case failure != "", op.deletes() && n == nil:
		return nil, failure, nil
	case op.deletes():
		more, err := t.edit.RemoveNode(op.Node.Name, maxRemovedWithNode)
		if more && err == nil {
			err = apierror.New("too_large", "transaction too large: the node has too many services and checks; "+
				"deregister it with /v1/catalog/deregister")
		}
		return nil, "", err
	case op.Writes():
		written, more, err := setNode(t.edit, op.Node, command.MaxParts-1)
		if more {
			err = apierror.New("too_large",
				"transaction too large: the node has too many services; change its address with /v1/catalog/register")
		}
		if err != nil {
			return nil, "", err
		}
		n = written
	}
	return &OpResult{Kind: NodeRecord, node: n.Id}, "", nil
}

func (t *Txn) doOnInstance(op *Op, n *record.Node) (*OpResult, string, error) {
	s := t.edit.Instance(n.Id, op.Instance.Id)
	subject := fmt.Sprintf("service %q on node %q", op.Instance.Id, op.Node.Name)
	switch failure := op.failure(subject, s != nil, s.GetModifyIndex()); {
	case failure != "":
		return nil, failure, nil
	case op.deletes():
		return nil, "", removeInstance(t.edit, n, op.Instance.Id)
	case op.Writes():
		if err := setInstance(t.caller, t.backend.NodeID(), t.edit, n, op.Instance); err != nil {
			return nil, "", err
		}
	}
	return &OpResult{Kind: InstanceRecord, node: n.Id, instance: t.edit.Instance(n.Id, op.Instance.Id)}, "", nil
}

func (t *Txn) doOnCheck(op *Op, n *record.Node) (*OpResult, string, error) {
	id := op.Check.Id
	check, of := t.edit.Check(n.Id, id)
	subject := fmt.Sprintf("check %q on node %q", id, op.Node.Name)
	switch failure := op.failure(subject, check != nil, check.GetModifyIndex()); {
	case failure != "":
		return nil, failure, nil
	case op.deletes():
		return nil, "", removeCheck(t.edit, n, id)
	case op.Writes():
		err := setCheck(t.edit, n, *op.Check)
		if unknown, ok := errors.AsType[*UnknownInstanceError](err); ok {
			return nil, fmt.Sprintf("service %q on node %q doesn't exist", unknown.Instance, op.Node.Name), nil
		}
		if err != nil {
			return nil, "", err
		}
		of = nil
		if op.Check.Instance != "" {
			of = t.edit.Instance(n.Id, op.Check.Instance)
		}
	}
	return &OpResult{Kind: CheckRecord, node: n.Id, instance: of, check: id}, "", nil
}
