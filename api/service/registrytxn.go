package service

import (
	"context"
	"errors"
	"fmt"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

// RegistryOp is an operation of a transaction on a node, an instance or a check. It is about the
// node if Instance and Check are nil. Ids are node-local.
type RegistryOp struct {
	// Verb is get, set, cas, delete or delete-cas.
	Verb string
	// ModifyIndex is the index that cas and delete-cas expect.
	ModifyIndex uint64
	// Node needs only its name, unless the operation writes the node.
	Node     *record.Node
	Instance *record.Service
	Check    *CatalogCheck
}

// Writes reports whether the operation stores its record.
func (op *RegistryOp) Writes() bool { return op.Verb == "set" || op.Verb == "cas" }

func (op *RegistryOp) deletes() bool { return op.Verb == "delete" || op.Verb == "delete-cas" }

// RegistryKind says whether a RegistryOp is about a node, an instance or a check.
type RegistryKind int

// The kinds of records.
const (
	NodeRecord RegistryKind = iota
	InstanceRecord
	CheckRecord
)

// RegistryResult names the record that a RegistryOp returns.
type RegistryResult struct {
	Kind RegistryKind

	node     string          // its id
	instance *record.Service // for an instance and its checks
	check    string          // a node-local id
}

// Read returns the id of the node, and the instance and the check in v, a view of the state after
// the transaction. They are nil if the result has none, or if a later operation has removed them.
func (r *RegistryResult) Read(v View) (node string, instance *record.Service, check *record.Check, err error) {
	if r.instance != nil {
		instance, err = v.Instance(r.instance.Name, r.instance.Id)
		return r.node, instance, registry.LocalCheck(instance, r.check), err
	}
	if r.Kind == CheckRecord {
		check, err = v.NodeCheck(r.node, r.check)
	}
	return r.node, nil, check, err
}

// RegistryTxn is the registry's part of a transaction.
type RegistryTxn struct{ e *edit }

// Begin starts a transaction on the current state.
func (r *Registry) Begin(ctx context.Context, c *Caller) (*RegistryTxn, error) {
	e, err := r.newEdit(ctx, c)
	if err != nil {
		return nil, err
	}
	return &RegistryTxn{e}, nil
}

// Writes reports whether the operations so far change a record.
func (t *RegistryTxn) Writes() bool { return len(t.e.batch().Parts) > 0 }

// Commit is KV.Txn for an entry that also has the changes of the registry. keys has no Else and may
// be empty. If a record has changed since Begin, or a Compare does not hold, nothing is applied and
// the result has not Succeeded.
func (t *RegistryTxn) Commit(ctx context.Context, keys *Txn) (*TxnResult, error) {
	if err := t.e.c.expectValues(keys); err != nil {
		return nil, err
	}
	b := t.e.batch()
	if len(keys.Compare)+len(keys.Then) > 0 {
		b.Parts = append(b.Parts, &command.Part{Txn: keys})
	}
	res, err := t.e.c.apply(ctx, command.Type_TYPE_BATCH, b)
	last := new(TxnResult)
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
// permissions of RegisterInCatalog, and a hidden record counts as missing.
func (t *RegistryTxn) Do(op *RegistryOp) (result *RegistryResult, failure string, err error) {
	e := t.e
	// The permission comes first, because a failure says whether the record exists.
	if op.Verb != "get" {
		if err := e.c.require(e.permissionFor(op)); err != nil {
			return nil, "", err
		}
	}
	n := e.node(op.Node.Name)
	switch {
	case op.Instance == nil && op.Check == nil:
		return e.doOnNode(op, n)
	case n.now == nil:
		return nil, fmt.Sprintf("node %q doesn't exist", op.Node.Name), nil
	case op.Instance != nil:
		return e.doOnInstance(op, n.now)
	}
	return e.doOnCheck(op, n.now)
}

func (e *edit) permissionFor(op *RegistryOp) Permission {
	checks := On(acl.Checks, acl.Write)
	switch {
	case op.Instance.GetName() != "":
		return onService(op.Instance.Name, acl.Write)
	case op.Instance != nil, op.Check != nil && !e.c.Allows(checks):
		return OnEach(acl.Write, acl.Services)
	}
	return checks
}

// failure returns the reason why the operation cannot run on a record; "" = it can. modifyIndex is
// 0 if the record is missing or new. The texts are Consul's.
func (op *RegistryOp) failure(subject string, exists bool, modifyIndex uint64) string {
	switch stale := modifyIndex != op.ModifyIndex; {
	case op.Verb == "get" && !exists:
		return subject + " doesn't exist"
	case op.Verb == "cas" && stale:
		return fmt.Sprintf("failed to set %s, index is stale", subject)
	case op.Verb == "delete-cas" && stale && exists:
		return fmt.Sprintf("failed to delete %s, index is stale", subject)
	case op.Verb != "get" && !op.Writes() && !op.deletes():
		return fmt.Sprintf("unknown verb %q for %s", op.Verb, subject)
	}
	return ""
}

func (e *edit) doOnNode(op *RegistryOp, n *change[record.Node]) (*RegistryResult, string, error) {
	subject := fmt.Sprintf("node %q", op.Node.Name)
	switch failure := op.failure(subject, n.now != nil && e.c.seesNodeChecks(), n.now.GetModifyIndex()); {
	case failure != "", op.deletes() && n.now == nil:
		return nil, failure, nil
	case op.deletes():
		more, err := e.removeNode(n)
		if more && err == nil {
			err = Errorf("too_large", "transaction too large: the node has too many services and checks; deregister it with /v1/catalog/deregister")
		}
		return nil, "", err
	case op.Writes():
		e.setNode(op.Node)
	}
	return &RegistryResult{Kind: NodeRecord, node: n.now.Id}, "", nil
}

func (e *edit) doOnInstance(op *RegistryOp, n *record.Node) (*RegistryResult, string, error) {
	s := e.visibleInstance(n.Id, op.Instance.Id)
	subject := fmt.Sprintf("service %q on node %q", op.Instance.Id, op.Node.Name)
	switch failure := op.failure(subject, s.now != nil, s.now.GetModifyIndex()); {
	case failure != "":
		return nil, failure, nil
	case op.deletes():
		s.now = nil
		return nil, "", nil
	case op.Writes():
		if err := e.setCatalogInstance(n, op.Instance); err != nil {
			return nil, "", err
		}
	}
	return &RegistryResult{Kind: InstanceRecord, node: n.Id, instance: s.now}, "", nil
}

func (e *edit) doOnCheck(op *RegistryOp, n *record.Node) (*RegistryResult, string, error) {
	id := op.Check.Id
	check, of := e.visibleCheck(n.Id, id)
	subject := fmt.Sprintf("check %q on node %q", id, op.Node.Name)
	switch failure := op.failure(subject, check != nil, check.GetModifyIndex()); {
	case failure != "":
		return nil, failure, nil
	case op.deletes():
		e.removeCheck(n.Id, id)
		return nil, "", nil
	case op.Writes():
		err := e.setCatalogCheck(n, *op.Check)
		if unknown, ok := errors.AsType[*UnknownInstanceError](err); ok {
			return nil, fmt.Sprintf("service %q on node %q doesn't exist", unknown.Instance, op.Node.Name), nil
		}
		if err != nil {
			return nil, "", err
		}
		of = nil
		if op.Check.Instance != "" {
			of = findChange(e.instanceChanges, n.Id, op.Check.Instance).now
		}
	}
	return &RegistryResult{Kind: CheckRecord, node: n.Id, instance: of, check: id}, "", nil
}
