package v1

import (
	"cmp"
	"encoding/json"
	"errors"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/registry"
)

// nodeBody is a node in a body.
type nodeBody struct {
	tenancy
	ID, Node, Address, Datacenter string
	TaggedAddresses, Meta         map[string]string
}

func (b *nodeBody) record() *record.Node {
	return &record.Node{
		Name:      b.Node,
		Address:   b.Address,
		Uuid:      b.ID,
		Addresses: record.PairsOf(b.TaggedAddresses),
		Meta:      record.PairsOf(b.Meta),
	}
}

// validate checks a node that is to be written.
func (b *nodeBody) validate() error {
	if b.Node == "" || b.Address == "" {
		return refuse("Must provide node and address")
	}
	return convert.CheckNodeAddresses(b.record())
}

// catalogCheck is a check in the body of catalog/register or of a transaction. A client runs it, so
// Konsul only stores the reported result.
type catalogCheck struct {
	tenancy
	Node, CheckID, Name, Status, Notes, Output, ServiceID, ServiceName, Type string
	Definition                                                               *definition
	ModifyIndex                                                              uint64
}

// record returns the check.
func (b *catalogCheck) record() (check catalog.Check, err error) {
	if b == nil || b.CheckID+b.Name == "" {
		return check, refuse("Missing check ID")
	}
	if b.Definition != nil && b.Definition.SessionName != "" {
		return check, refuse("Invalid check: Konsul has no checks that follow a session (SessionName); " +
			"register a check with a TTL at /v1/agent")
	}
	if err := b.requireDefault(); err != nil {
		return check, err
	}
	status, err := statusOf(b.Status)
	if err != nil {
		return check, err
	}
	extra := checkExtra{Type: b.Type}
	if d := b.Definition; d != nil && !d.isZero() {
		extra.Definition = d
		extra.Type = cmp.Or(extra.Type, d.kind())
	}
	check.Instance = b.ServiceID
	check.Check = &record.Check{
		Id: cmp.Or(b.CheckID, b.Name), NodeScoped: true, Name: b.Name, Notes: b.Notes, Kind: record.Check_PASSIVE,
		Status: cmp.Or(status, record.Status_CRITICAL), Output: b.Output,
	}
	if extra != (checkExtra{}) {
		check.Extra, err = json.Marshal(extra)
	}
	return check, err
}

// catalogRegistration is the body of catalog/register.
type catalogRegistration struct {
	nodeBody
	NodeMeta       map[string]string
	SkipNodeUpdate bool
	Service        *registration
	Check          *catalogCheck
	Checks         []*catalogCheck
	ModifyIndex    uint64 // unused, as in Consul
}

func (b *catalogRegistration) records() (reg catalog.Registration, err error) {
	switch {
	case !b.SkipNodeUpdate:
		err = b.validate()
	case b.Node == "":
		err = refuse("Must provide node")
	default: // the address may come later, with the node's own registration
		err = convert.CheckNodeAddresses(b.record())
	}
	if err != nil {
		return reg, err
	}
	b.Meta = b.NodeMeta
	reg.Node = b.record()
	reg.KeepNode = b.SkipNodeUpdate
	if b.Service != nil {
		reg.Instance, err = b.Service.catalogRecord()
		if err != nil {
			return reg, err
		}
	}
	if b.Check != nil {
		b.Checks = append([]*catalogCheck{b.Check}, b.Checks...)
	}
	for _, body := range b.Checks {
		check, err := body.record()
		if err != nil {
			return reg, err
		}
		if body.Node != "" && !keys.SameName(body.Node, b.Node) {
			return reg, refuse("Invalid check: its Node %.200q does not match the node %.200q of the registration",
				body.Node, b.Node)
		}
		reg.Checks = append(reg.Checks, check)
	}
	return reg, nil
}

// catalogRegister is PUT /v1/catalog/register: a node, a service on it, and checks that a client
// runs.
func (c serverCall) catalogRegister() error {
	var b catalogRegistration
	if err := c.decode("Registration", registry.MaxRegistrationBody, &b); err != nil {
		return err
	}
	if err := cmp.Or(c.frontend.requireOwnDatacenter(b.Datacenter), b.requireDefault()); err != nil {
		return err
	}
	reg, err := b.records()
	if err != nil {
		return err
	}
	err = c.ops.RegisterInCatalog(c.Context(), c.Caller(), reg)
	if unknown, ok := errors.AsType[*catalog.UnknownInstanceError](err); ok {
		return notFound("Unknown service ID %q for check ID %q", unknown.Instance, unknown.Check)
	}
	if err != nil {
		return err
	}
	return c.sendBool(true)
}

// catalogDeregister is PUT /v1/catalog/deregister: a service, a check, or a node with everything on
// it. It succeeds if there is none.
func (c serverCall) catalogDeregister() error {
	var b struct {
		tenancy
		Datacenter, Node, ServiceID, CheckID string
		Address                              string // unused, as in Consul
	}
	if err := c.decode("Deregistration", registry.MaxRegistrationBody, &b); err != nil {
		return err
	}
	if err := cmp.Or(c.frontend.requireOwnDatacenter(b.Datacenter), b.requireDefault()); err != nil {
		return err
	}
	if b.Node == "" {
		return refuse("Must provide node")
	}
	if err := c.ops.DeregisterFromCatalog(c.Context(), c.Caller(), b.Node, b.ServiceID, b.CheckID); err != nil {
		return err
	}
	return c.sendBool(true)
}
