package consul

import (
	"bytes"
	"encoding/json"
	"fmt"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/acl"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// registryOp is an operation of a transaction on a node, a service or a check.
type registryOp struct {
	Verb    string
	Node    json.RawMessage // a node, or the name of the one that a service is on
	Service registration
	Check   catalogCheck
}

// shown is a result of such an operation. It is read when everything is applied.
type shown struct {
	field string
	node  string // its id
	// service is the instance, for a service and its checks; check is the id of a check.
	service *record.Service
	check   string
}

// addRegistry checks an operation on the registry against the state and adds what it does.
func (p *plan) addRegistry(i int, op txnOp) error {
	kind, raw := "Node", op.Node
	switch {
	case given(op.Service):
		kind, raw = "Service", op.Service
	case given(op.Check):
		kind, raw = "Check", op.Check
	case !given(op.Node):
		return refuse("Invalid operation %d: it must have KV, Node, Service or Check", i)
	}
	var o registryOp
	if err := decodeNamed(raw, &o); err != nil {
		return err
	}
	switch kind {
	case "Node":
		return p.onNode(i, &o)
	case "Service":
		return p.onService(i, &o)
	}
	return p.onCheck(i, &o)
}

// given reports whether a field is there. Consul's client sends the fields that it does not use as null.
func given(raw json.RawMessage) bool { return len(raw) > 0 && string(raw) != "null" }

// checkOp reports whether an operation can run, and records the failure. have is the thing's current modify index, want
// the one in the request.
func (p *plan) checkOp(i int, verb, what string, exists bool, have, want uint64) bool {
	problem := ""
	switch verb {
	case "set", "delete":
	case "get":
		if !exists {
			problem = what + " doesn't exist"
		}
	case "cas", "delete-cas":
		if have != want && (exists || verb == "cas") {
			problem = fmt.Sprintf("failed to %s %s, index is stale", map[string]string{"cas": "set", "delete-cas": "delete"}[verb], what)
		}
	default:
		problem = fmt.Sprintf("unknown verb %q for %s", verb, what)
	}
	if problem != "" {
		p.failures = append(p.failures, failedOp{i, problem})
	}
	return problem == ""
}

// mayWrite refuses a change that the token does not allow, before the answer says whether the thing exists.
func (p *plan) mayWrite(verb string, n api.Need) error {
	if verb == "get" {
		return nil
	}
	return p.edit.c.Require(n)
}

func deletes(verb string) bool { return strings.HasPrefix(verb, "delete") }

func (p *plan) show(s shown) { p.results = append(p.results, result{shown: &s}) }

func (p *plan) onNode(i int, o *registryOp) error {
	var b struct {
		nodeBody
		ModifyIndex uint64
	}
	if err := json.Unmarshal(o.Node, &b); err != nil {
		return refuse("Failed to parse body: %v", err)
	}
	if err := p.mayWrite(o.Verb, api.On(acl.Checks, acl.Write)); err != nil {
		return err
	}
	n := p.edit.node(b.Node)
	exists := n.now != nil && (o.Verb != "get" || p.edit.c.Allows(api.On(acl.Checks, acl.Read)))
	if !p.checkOp(i, o.Verb, fmt.Sprintf("node %q", b.Node), exists, n.now.GetModifyIndex(), b.ModifyIndex) {
		return nil
	}
	if deletes(o.Verb) {
		if n.now == nil {
			return nil
		}
		more, err := p.edit.removeNode(n)
		if more && err == nil {
			err = api.Fail(413, "too_large", "Transaction too large: the node has too many services and checks; deregister it with /v1/catalog/deregister")
		}
		return err
	}
	if o.Verb != "get" {
		if _, err := p.edit.setNode(b.nodeBody); err != nil {
			return err
		}
	}
	p.show(shown{field: "Node", node: n.now.Id})
	return nil
}

// nodeOf returns the node that an operation names, nil if it does not exist.
func (p *plan) nodeOf(i int, name string) *record.Node {
	n := p.edit.node(name).now
	if n == nil {
		p.failures = append(p.failures, failedOp{i, fmt.Sprintf("node %q doesn't exist", name)})
	}
	return n
}

func (p *plan) onService(i int, o *registryOp) error {
	var name string
	if err := json.Unmarshal(o.Node, &name); err != nil {
		return refuse("Invalid operation %d: Node must be the name of a node", i)
	}
	need := api.OnEach(acl.Write, acl.Services)
	if service := o.Service.serviceName(); service != "" {
		need = api.OnNamed(acl.Services, acl.Write, service)
	}
	if err := p.mayWrite(o.Verb, need); err != nil {
		return err
	}
	n := p.nodeOf(i, name)
	if n == nil {
		return nil
	}
	id := o.Service.serviceID()
	s, err := p.edit.service(n.Id, id)
	if err != nil {
		return err
	}
	exists := s.now != nil && (o.Verb != "get" || p.edit.c.sees(s.now))
	if !p.checkOp(i, o.Verb, fmt.Sprintf("service %q on node %q", id, name), exists, s.now.GetModifyIndex(), o.Service.ModifyIndex) {
		return nil
	}
	if deletes(o.Verb) {
		s.now = nil
		return nil
	}
	if o.Verb != "get" {
		if _, err := p.edit.setCatalogService(n, &o.Service); err != nil {
			return err
		}
	}
	p.show(shown{field: "Service", node: n.Id, service: s.now})
	return nil
}

func (p *plan) onCheck(i int, o *registryOp) error {
	b := &o.Check
	if !p.edit.c.Allows(api.On(acl.Checks, acl.Write)) {
		if err := p.mayWrite(o.Verb, api.OnEach(acl.Write, acl.Services)); err != nil {
			return err
		}
	}
	n := p.nodeOf(i, b.Node)
	if n == nil {
		return nil
	}
	have, err := p.edit.nodeCheck(n.Id, b.CheckID)
	if err != nil {
		return err
	}
	check, of := have.now, (*change[record.Service])(nil)
	if check == nil {
		if of, err = p.edit.withCheck(n.Id, b.CheckID); err != nil {
			return err
		}
		if of != nil {
			check = checkOf(of.now, b.CheckID)
		}
	}
	exists := check != nil && (o.Verb != "get" || of == nil && p.edit.c.Allows(api.On(acl.Checks, acl.Read)) || of != nil && p.edit.c.sees(of.now))
	if !p.checkOp(i, o.Verb, fmt.Sprintf("check %q on node %q", b.CheckID, b.Node), exists, check.GetModifyIndex(), b.ModifyIndex) {
		return nil
	}
	if deletes(o.Verb) {
		_, err := p.edit.removeCheck(n.Id, b.CheckID)
		return err
	}
	if o.Verb != "get" {
		if s, err := p.edit.service(n.Id, b.ServiceID); err == nil && b.ServiceID != "" && !p.edit.c.sees(s.now) {
			return p.fail(i, "service %q on node %q doesn't exist", b.ServiceID, b.Node)
		}
		if err := p.edit.setCatalogCheck(n, b); err != nil {
			return err
		}
		of = find(p.edit.serviceChanges, n.Id, b.ServiceID)
	}
	s := shown{field: "Check", node: n.Id, check: b.CheckID}
	if of != nil {
		s.service = of.now
	}
	p.show(s)
	return nil
}

// checkOf returns the check of an instance with an id; nil if there is none.
func checkOf(s *record.Service, id string) *record.Check {
	for _, check := range s.GetChecks() {
		if checkID(s, check) == id {
			return check
		}
	}
	return nil
}

// appendShown appends a result from the state after the transaction.
func (c *call) appendShown(dst []byte, v api.View, s *shown) ([]byte, error) {
	all, err := readNodes(v)
	if err != nil {
		return dst, err
	}
	n, of := all.byID(s.node), s.service
	if of != nil {
		if of, err = v.Instance(of.Name, of.Id); err != nil {
			return dst, err
		}
	}
	dst = append(append(append(dst, `{"`...), s.field...), `":`...)
	switch {
	case s.field == "Node" && n.CreateIndex == 0: // a later operation has removed it
		dst = append(dst, "null"...)
	case s.field == "Node":
		dst = c.surface.appendNode(dst, n)
	case s.service != nil && of == nil: // a later operation has removed it
		dst = append(dst, "null"...)
	case s.field == "Service":
		dst = c.surface.appendService(dst, of, catalogDefaults)
	default:
		check := checkOf(of, s.check)
		if of == nil {
			err = v.NodeChecks(s.node, func(_ string, have *record.Check) error {
				if have.Id == s.check {
					check = have
				}
				return nil
			})
		}
		if check == nil || err != nil {
			return append(dst, "null}"...), err
		}
		// In a transaction Consul has no list instead of an empty one.
		dst = append(dst, bytes.Replace(c.appendCheck(nil, n, of, check), []byte(`,"ServiceTags":[]`), nil, 1)...)
	}
	return append(dst, '}'), nil
}

// applyPlan applies the plan as one entry. again: something has changed since the plan was made.
func (c *call) applyPlan(p *plan) (res *command.Result, failed *failedOp, again bool, err error) {
	b := new(command.Batch)
	if p.edit != nil {
		b = p.edit.batch()
	}
	if len(b.Parts) == 0 {
		res, err := c.Apply(command.Type_TYPE_TXN, &p.txn)
		if what := refusal(p, res); what != "" {
			return nil, &failedOp{p.opOf[res.FailedOp], what}, false, nil
		}
		return res, nil, err == nil && !res.Succeeded, err
	}
	if len(p.txn.Then)+len(p.txn.Compare) > 0 {
		b.Parts = append(b.Parts, &command.Part{Txn: &p.txn})
	}
	res, err = c.Apply(command.Type_TYPE_BATCH, b)
	if res == nil {
		return nil, nil, false, err
	}
	last := new(command.Result)
	if len(res.Parts) > 0 {
		last = res.Parts[len(res.Parts)-1]
	}
	switch {
	case res.Code == command.Result_OK:
		last.Index = res.Index
		return last, nil, false, nil
	case res.Code == command.Result_CAS_CONFLICT && !last.Succeeded:
		return nil, nil, true, nil
	}
	if what := refusal(p, last); what != "" {
		return nil, &failedOp{p.opOf[last.FailedOp], what}, false, nil
	}
	return nil, nil, false, err
}
