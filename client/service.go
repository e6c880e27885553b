package client

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net"
	"net/http"
	"strconv"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// Service is the registration of an instance of a service.
type Service struct {
	// Name of the service: 1 to 128 bytes of printable text without a slash.
	Name string
	// ID identifies the instance within the service; "" = the name, or for KeepAlive the address
	// and the port. An instance replaces any other with the same name and id.
	ID string
	// Address is an IP address or a host name, without a port.
	Address string
	Port    int
	Tags    []string
	Meta    map[string]string
	// TTL is how long it exists without a Heartbeat; 0 = until it is deregistered.
	TTL time.Duration
	// Checks decide whether it is healthy. The members of the cluster run them.
	Checks []CheckSpec
}

// hostPort returns the id that KeepAlive gives an instance without one.
func (s Service) hostPort() string { return net.JoinHostPort(s.Address, strconv.Itoa(s.Port)) }

func (s Service) wire() wire.Registration {
	reg := wire.Registration{ID: optional(s.ID), InstanceFields: wire.InstanceFields{
		Address: s.Address, Port: &s.Port, Tags: append([]string(nil), s.Tags...), TTL: wire.Duration(s.TTL),
	}}
	if len(s.Meta) > 0 { // an empty map would be sent
		reg.Meta = s.Meta
	}
	for _, check := range s.Checks {
		reg.Checks = append(reg.Checks, check.wire())
	}
	return reg
}

// Instance is a live instance of a service.
type Instance struct {
	Name, ID string
	// Node is "konsul-cluster", unless the instance was registered on another node through /v1.
	Node    string
	Address string
	Port    int
	Tags    []string
	Meta    map[string]string
	TTL     time.Duration
	// ExpiresIn is the rest of its TTL; 0 = it has none.
	ExpiresIn time.Duration
	// Healthy is set if no check of the instance is critical. For an instance that was registered
	// through /v1, the checks of its node also count.
	Healthy bool
	Checks  []Check
	// CreateIndex and ModifyIndex are the indexes of its first registration and of its last change.
	// A heartbeat is not a change.
	CreateIndex, ModifyIndex uint64
	// Data is the value of a service that was stored with the engine's SetService.
	Data []byte
}

// RegisterResult is the result of a registration.
type RegisterResult struct {
	Name        string `json:"name"`
	ID          string `json:"id"`
	ModifyIndex uint64 `json:"modify_index"`
}

// Register registers or replaces an instance. If this client keeps the instance with KeepAlive,
// that continues with the new registration. Options: IdempotencyKey, WithMeta.
func (c *Client) Register(ctx context.Context, s Service, options ...WriteOption) (RegisterResult, error) {
	if s.ID == "" && c.kept.get(keyOf(s.Name, s.hostPort())) != nil {
		s.ID = s.hostPort()
	}
	kept := c.kept.get(keyOf(s.Name, s.ID))
	if kept == nil {
		return c.register(ctx, s, options...)
	}
	before := kept.service.Swap(&s)
	result, err := c.register(ctx, s, options...)
	if err != nil && !errors.Is(err, ErrOutcomeUnknown) {
		kept.service.CompareAndSwap(&s, before)
	}
	return result, err
}

func (c *Client) register(ctx context.Context, s Service, options ...WriteOption) (RegisterResult, error) {
	path, err := servicePath(s.Name)
	if err != nil {
		return RegisterResult{}, err
	}
	req := &request{Method: http.MethodPut, Path: path, Document: s.wire()}
	return c.fetch[RegisterResult](ctx, req.applyWrite(options))
}

// Heartbeat renews the TTL of an instance; id "" = the name. ErrServiceExpired: the TTL has passed,
// register it again. ErrServiceNotFound: it was never registered, or deregistered. KeepAlive sends
// heartbeats and registers the instance again.
func (c *Client) Heartbeat(ctx context.Context, name, id string) error {
	_, err := c.heartbeat(ctx, name, id, nil, false)
	return err
}

func (c *Client) heartbeat(ctx context.Context, name, id string, meta *Meta, hedged bool) (wire.Renewed, error) {
	path, err := servicePath(name)
	if err != nil {
		return wire.Renewed{}, err
	}
	req := &request{Method: http.MethodPut, Path: path + "/heartbeat", Harmless: true, Meta: (*apicall.Meta)(meta)}
	req.Hedged = hedged
	req.setID(id)
	return c.fetch[wire.Renewed](ctx, req)
}

// Deregister removes one instance; id "" = the name. ErrServiceNotFound if there is none.
// It also ends KeepAlive of this client for the instance, even if it returns an error. Options:
// IdempotencyKey, WithMeta.
func (c *Client) Deregister(ctx context.Context, name, id string, options ...WriteOption) error {
	return c.endAndDeregister(ctx, name, cmp.Or(id, name), options...)
}

// DeregisterAll is Deregister for all instances of a service, whoever has registered them.
func (c *Client) DeregisterAll(ctx context.Context, name string, options ...WriteOption) error {
	return c.endAndDeregister(ctx, name, "", options...)
}

// endAndDeregister ends KeepAlive first, which would register the instance again; id "" = all.
func (c *Client) endAndDeregister(ctx context.Context, name, id string, options ...WriteOption) error {
	for _, kept := range c.kept.take(name, id) {
		kept.end()
	}
	return c.deregister(ctx, name, id, options...)
}

func (c *Client) deregister(ctx context.Context, name, id string, options ...WriteOption) error {
	path, err := servicePath(name)
	if err != nil {
		return err
	}
	req := &request{Method: http.MethodDelete, Path: path}
	req.setID(id)
	if id == "" {
		req.set("all", "true")
	}
	return c.call(ctx, req.applyWrite(options), nil)
}

// Service reads the live instances of a service, in the order of their ids.
// ErrServiceExpired and ErrServiceNotFound if there are none. Options as for Get (Wait
// among them), and Healthy.
func (c *Client) Service(ctx context.Context, name string, options ...ReadOption) ([]Instance, error) {
	path, err := servicePath(name)
	if err != nil {
		return nil, err
	}
	req := getRequest(path).applyRead(options)
	var response struct {
		Instances []Instance `json:"instances"`
	}
	if err := c.call(ctx, req, &response); err != nil {
		return nil, err
	}
	for i := range response.Instances {
		response.Instances[i].Name = name
	}
	return response.Instances, nil
}

// Services lists the names of the services with a live instance, sorted. Options as for
// Get, and Tag, ServiceMeta, Healthy.
func (c *Client) Services(ctx context.Context, options ...ReadOption) ([]string, error) {
	req := getRequest("/services").applyRead(options)
	var response struct {
		Services []string `json:"services"`
	}
	err := c.call(ctx, req, &response)
	return response.Services, err
}

// Instances lists the live instances of all services, in the order of their names and
// ids. Options as for Services.
func (c *Client) Instances(ctx context.Context, options ...ReadOption) ([]Instance, error) {
	req := getRequest("/services").applyRead(options)
	req.set("detail", "true")
	var response struct {
		Details []struct {
			Name      string     `json:"name"`
			Instances []Instance `json:"instances"`
		} `json:"details"`
	}
	if err := c.call(ctx, req, &response); err != nil {
		return nil, err
	}
	var all []Instance
	for _, s := range response.Details {
		for i := range s.Instances {
			s.Instances[i].Name = s.Name
		}
		all = append(all, s.Instances...)
	}
	return all, nil
}

// Healthy selects the instances whose field Healthy is set. For Service,
// Instances and Services.
func Healthy() ReadOption {
	return readOption(func(r *request) { r.set("healthy", "true") })
}

// Tag selects instances with this tag; an instance must have all given tags. For Service, Instances
// and Services.
func Tag(tag string) ReadOption {
	return readOption(func(r *request) { r.add("tag", tag) })
}

// ServiceMeta selects instances whose Meta has this value; an instance must match all given values.
// For Service, Instances and Services.
func ServiceMeta(key, value string) ReadOption {
	return readOption(func(r *request) { r.add("meta", key+":"+value) })
}

// MarshalJSON encodes the instance as the HTTP API does.
func (i Instance) MarshalJSON() ([]byte, error) {
	w := wire.Instance{
		Name: i.Name, ID: i.ID, Node: i.Node, ExpiresIn: optional(wire.Duration(i.ExpiresIn)), Healthy: i.Healthy,
		CreateIndex: i.CreateIndex, ModifyIndex: i.ModifyIndex, Checks: []wire.Check{},
		InstanceFields: wire.InstanceFields{
			Address: i.Address,
			Port:    &i.Port,
			Tags:    append([]string{}, i.Tags...),
			Meta:    map[string]string{},
			TTL:     wire.Duration(i.TTL),
		},
	}
	maps.Copy(w.Meta, i.Meta)
	w.Data, w.DataEncoding = wire.Encode(i.Data)
	for _, check := range i.Checks {
		w.Checks = append(w.Checks, check.wire())
	}
	return marshalPlain(w)
}

// UnmarshalJSON decodes an instance of the HTTP API.
func (i *Instance) UnmarshalJSON(b []byte) (err error) {
	var w struct {
		wire.Instance
		Checks []Check `json:"checks"`
	}
	if err := json.Unmarshal(b, &w); err != nil {
		return err
	}
	*i = Instance{
		Name: w.Name, ID: w.ID, Node: w.Node, Address: w.Address, Port: valueOf(w.Port), Tags: w.Tags, Meta: w.Meta,
		TTL: time.Duration(w.TTL), ExpiresIn: time.Duration(valueOf(w.ExpiresIn)), Healthy: w.Healthy, Checks: w.Checks,
		CreateIndex: w.CreateIndex, ModifyIndex: w.ModifyIndex,
	}
	if len(w.Data) > 0 {
		i.Data, err = w.Data.Decode(w.DataEncoding)
	}
	return err
}

// servicePath returns an error for an empty name, which would be the complete collection. The
// server checks the rest.
func servicePath(name string) (string, error) {
	if name == "" {
		return "", apicall.BadRequest("the service name is empty")
	}
	return "/services/" + escape(name, false), nil
}

func (r *request) setID(id string) {
	if id != "" {
		r.set("id", id)
	}
}
