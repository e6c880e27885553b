package client

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// CheckStatus is passing, warning or critical.
type CheckStatus string

// The statuses of a check. An instance with a warning still counts as healthy.
const (
	Passing  CheckStatus = "passing"
	Warning  CheckStatus = "warning"
	Critical CheckStatus = "critical"
)

// CheckSpec is the definition of a check. Set exactly one of TTL, HTTP, TCP, GRPC and Passive.
type CheckSpec struct {
	// ID is unique within the instance or the node; "" = the kind, such as "ttl".
	ID   string
	Name string
	// TTL makes the check critical unless UpdateCheck is called at least this often.
	TTL time.Duration
	// HTTP is a URL to GET: 2xx passes, 429 is a warning, all else is critical.
	HTTP string
	// TCP is host:port to connect to.
	TCP string
	// GRPC is host:port, or host:port/service, of a gRPC health service: only SERVING passes.
	GRPC string
	// TLS makes a TCP or gRPC check use TLS.
	TLS bool
	// TLSServerName is the name that the certificate must have; "" = the target's host.
	TLSServerName string
	// TLSSkipVerify accepts any certificate.
	TLSSkipVerify bool
	// Interval and Timeout of a check that a node runs; 0 = the server's defaults, 10 s and 5 s.
	Interval, Timeout time.Duration
	// PassingAfter and CriticalAfter are how many equal results in a row change the status;
	// 0 means 1.
	PassingAfter, CriticalAfter int
	// Status is the initial status; "" = critical.
	Status CheckStatus
	// Passive makes the check keep the status that UpdateCheck sets, however old it is.
	Passive bool
}

func (s CheckSpec) wire() wire.CheckSpec {
	return wire.CheckSpec{
		ID:     optional(s.ID),
		Name:   s.Name,
		Status: optional(string(s.Status)),
		CheckFields: wire.CheckFields{
			TTL:           wire.Duration(s.TTL),
			Passive:       optional(s.Passive),
			HTTP:          s.HTTP,
			TCP:           s.TCP,
			GRPC:          s.GRPC,
			TLS:           s.TLS,
			TLSServerName: s.TLSServerName,
			TLSSkipVerify: s.TLSSkipVerify,
			Interval:      optional(wire.Duration(s.Interval)),
			Timeout:       optional(wire.Duration(s.Timeout)),
			PassingAfter:  uint64(s.PassingAfter),
			CriticalAfter: uint64(s.CriticalAfter),
		},
	}
}

// MarshalJSON encodes the definition as in the HTTP API.
func (s CheckSpec) MarshalJSON() ([]byte, error) { return marshalPlain(s.wire()) }

// Check is a registered check with its last result.
type Check struct {
	// Node, or Service and Instance, name the owner of the check. They are empty inside of an
	// Instance.
	Node, Service, Instance string
	// CheckSpec is the definition, except that Status is the current status.
	CheckSpec
	// Kind is ttl, http, tcp, grpc or passive.
	Kind string
	// Output is the output of the last result.
	Output string
	// ModifyIndex is the index of the last change of the status.
	CreateIndex, ModifyIndex uint64
}

func (c Check) wire() wire.Check {
	return wire.Check{
		Service:     c.Service,
		Instance:    c.Instance,
		Node:        c.Node,
		ID:          c.ID,
		Name:        c.Name,
		Kind:        c.Kind,
		Status:      string(c.Status),
		Output:      c.Output,
		CreateIndex: c.CreateIndex,
		ModifyIndex: c.ModifyIndex,
		CheckFields: c.CheckSpec.wire().CheckFields,
	}
}

// MarshalJSON encodes the check as the HTTP API does.
func (c Check) MarshalJSON() ([]byte, error) { return marshalPlain(c.wire()) }

// UnmarshalJSON decodes a check of the HTTP API.
func (c *Check) UnmarshalJSON(b []byte) error {
	var w wire.Check
	if err := json.Unmarshal(b, &w); err != nil {
		return err
	}
	*c = Check{
		Node: w.Node, Service: w.Service, Instance: w.Instance, Kind: w.Kind, Output: w.Output,
		CreateIndex: w.CreateIndex, ModifyIndex: w.ModifyIndex,
		CheckSpec: CheckSpec{
			ID:            w.ID,
			Name:          w.Name,
			Status:        CheckStatus(w.Status),
			TTL:           time.Duration(w.TTL),
			Passive:       valueOf(w.Passive),
			HTTP:          w.HTTP,
			TCP:           w.TCP,
			GRPC:          w.GRPC,
			TLS:           w.TLS,
			TLSServerName: w.TLSServerName,
			TLSSkipVerify: w.TLSSkipVerify,
			Interval:      time.Duration(valueOf(w.Interval)),
			Timeout:       time.Duration(valueOf(w.Timeout)),
			PassingAfter:  int(w.PassingAfter),
			CriticalAfter: int(w.CriticalAfter),
		},
	}
	return nil
}

// UpdateCheck reports the result of a TTL or passive check of an instance (id "" = the service's
// name): it sets the status and renews the TTL. Errors: ErrCheckNotFound, ErrServiceNotFound,
// ErrServiceExpired.
func (c *Client) UpdateCheck(ctx context.Context, service, id, check string, status CheckStatus, output string) error {
	path, err := servicePath(service)
	if err != nil {
		return err
	}
	if check == "" {
		return apicall.BadRequest("the check id is empty")
	}
	result := wire.CheckResult{Status: string(status), Output: output}
	req := &request{Method: http.MethodPut, Path: path + "/checks/" + escape(check, false), Document: result}
	req.setID(id)
	return c.call(ctx, req, nil)
}

// ServiceChecks lists the checks of all instances of a service.
func (c *Client) ServiceChecks(ctx context.Context, service string, options ...ReadOption) ([]Check, error) {
	path, err := servicePath(service)
	if err != nil {
		return nil, err
	}
	return c.checks(ctx, getRequest(path+"/checks").applyRead(options))
}

// RegisterNodeCheck registers or replaces a check of a node. For a client on the machine of the
// member that it asks (see Cluster.Node) that is the member, and the check counts for the health of
// its instances of /v1. For other clients it is the shared node "konsul-cluster".
func (c *Client) RegisterNodeCheck(ctx context.Context, id string, spec CheckSpec, options ...WriteOption) error {
	path, err := checkPath(id)
	if err != nil {
		return err
	}
	spec.ID = "" // it is in the path
	req := &request{Method: http.MethodPut, Path: path, Document: spec}
	return c.call(ctx, req.applyWrite(options), nil)
}

// UpdateNodeCheck reports the result of a TTL check of the node that RegisterNodeCheck uses.
func (c *Client) UpdateNodeCheck(ctx context.Context, id string, status CheckStatus, output string) error {
	path, err := checkPath(id)
	if err != nil {
		return err
	}
	req := &request{
		Method:   http.MethodPut,
		Path:     path + "/status",
		Document: wire.CheckResult{Status: string(status), Output: output},
	}
	return c.call(ctx, req, nil)
}

// NodeChecks lists the checks of a node; "" = of all nodes.
func (c *Client) NodeChecks(ctx context.Context, node string, options ...ReadOption) ([]Check, error) {
	req := &request{Method: http.MethodGet, Path: "/checks"}
	if node != "" {
		req.set("node", node)
	}
	return c.checks(ctx, req.applyRead(options))
}

// DeregisterNodeCheck removes a check of a node; "" = of the node that gets the request.
func (c *Client) DeregisterNodeCheck(ctx context.Context, node, id string, options ...WriteOption) error {
	path, err := checkPath(id)
	if err != nil {
		return err
	}
	req := &request{Method: http.MethodDelete, Path: path}
	if node != "" {
		req.set("node", node)
	}
	return c.call(ctx, req.applyWrite(options), nil)
}

func (c *Client) checks(ctx context.Context, req *request) ([]Check, error) {
	var response struct {
		Checks []Check `json:"checks"`
	}
	err := c.call(ctx, req, &response)
	return response.Checks, err
}

func checkPath(id string) (string, error) {
	if id == "" {
		return "", apicall.BadRequest("the check id is empty")
	}
	return "/checks/" + escape(id, false), nil
}
