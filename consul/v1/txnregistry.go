package v1

import (
	"bytes"
	"cmp"
	"encoding/json"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

// registryOp is an operation of a transaction on a node, a service or a check.
type registryOp struct {
	Verb    string
	Node    json.RawMessage // a node, or the name of the one that a service is on
	Service registration
	Check   catalogCheck
}

// decodeRegistryOp decodes an operation of a transaction that is not about a key.
func (f *frontend) decodeRegistryOp(op txnOp) (*catalog.Op, error) {
	raw, decode := op.Node, f.onNode
	switch {
	case given(op.Service):
		raw, decode = op.Service, (*registryOp).onService
	case given(op.Check):
		raw, decode = op.Check, (*registryOp).onCheck
	}
	var body registryOp
	if err := decodeNamed(raw, &body); err != nil {
		return nil, err
	}
	if err := cmp.Or(body.Service.requireDefault(), body.Check.requireDefault()); err != nil {
		return nil, err
	}
	decoded := &catalog.Op{Verb: body.Verb}
	return decoded, decode(&body, decoded)
}

// given reports whether a field is there. Consul's client sends the fields that it does not use as
// null.
func given(raw json.RawMessage) bool { return len(raw) > 0 && string(raw) != "null" }

func (f *frontend) onNode(b *registryOp, op *catalog.Op) error {
	var node struct {
		nodeBody
		ModifyIndex uint64
	}
	if err := decodeNamed(b.Node, &node); err != nil {
		return err
	}
	if err := cmp.Or(f.requireOwnDatacenter(node.Datacenter), node.requireDefault()); err != nil {
		return err
	}
	op.Node = node.record()
	op.ModifyIndex = node.ModifyIndex
	if op.Writes() {
		return node.validate()
	}
	if op.Verb == "get" {
		op.Node.Name = cmp.Or(node.Node, node.ID)
	}
	return nil
}

func (b *registryOp) onService(op *catalog.Op) (err error) {
	op.Node = new(record.Node)
	op.ModifyIndex = b.Service.ModifyIndex
	if json.Unmarshal(b.Node, &op.Node.Name) != nil {
		return refuse("Invalid operation on a service: Node must be the name of a node")
	}
	op.Instance = &record.Service{Name: b.Service.serviceName(), Id: b.Service.serviceID()}
	if op.Writes() {
		op.Instance, err = b.Service.catalogRecord()
	}
	return err
}

func (b *registryOp) onCheck(op *catalog.Op) (err error) {
	op.Node = &record.Node{Name: b.Check.Node}
	op.ModifyIndex = b.Check.ModifyIndex
	op.Check = &catalog.Check{Check: &record.Check{Id: b.Check.CheckID}}
	if op.Writes() {
		*op.Check, err = b.Check.record()
	}
	return err
}

var resultFields = [...]string{
	catalog.NodeRecord:     "Node",
	catalog.InstanceRecord: "Service",
	catalog.CheckRecord:    "Check",
}

// appendRegistryResult appends a result from v, the state after the transaction.
func (c *call) appendRegistryResult(dst []byte, v service.View, r *catalog.OpResult) ([]byte, error) {
	id, instance, check, err := r.Read(v)
	if err != nil {
		return dst, err
	}
	n, err := v.Node(id)
	if err != nil {
		return dst, err
	}
	dst = append(jsonwire.AppendStringField(dst, "{", resultFields[r.Kind]), ':')
	switch {
	case r.Kind == catalog.NodeRecord && n.Registered():
		dst = c.frontend.appendNode(dst, complete(n))
	case r.Kind == catalog.InstanceRecord && instance != nil:
		dst = c.frontend.appendService(dst, n, instance, catalogDefaults)
	case r.Kind == catalog.CheckRecord && check != nil:
		// In a transaction Consul has no list instead of an empty one.
		dst = append(dst, bytes.Replace(c.appendCheck(nil, n, instance, check), []byte(`,"ServiceTags":[]`), nil, 1)...)
	default: // a later operation has removed the record
		dst = append(dst, "null"...)
	}
	return append(dst, '}'), nil
}

// addRegistry checks an operation on the registry against the state and adds its changes.
func (p *plan) addRegistry(f *frontend, i int, op txnOp) error {
	decoded, err := f.decodeRegistryOp(op)
	if err != nil {
		return err
	}
	shown, failure, err := p.edit.Do(decoded)
	if failure != "" {
		return p.fail(i, "%s", failure)
	}
	if shown != nil {
		p.results = append(p.results, result{shown: shown})
	}
	return err
}
