package v1

import (
	"cmp"
	"encoding/json"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"time"

	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/convert"
	"github.com/neogan74/konsul/service/registry"
)

// registration is a service in a body.
type registration struct {
	tenancy
	ID, Name, Service, Address string
	Tags                       []string
	Meta                       map[string]string
	Port                       uint32
	Weights                    weights
	ModifyIndex                uint64
	Check                      *checkBody
	Checks                     []*checkBody // after decoding, Check is the first of them

	extra []byte // see convert.ParseExtra
}

// UnmarshalJSON implements json.Unmarshaler.
func (r *registration) UnmarshalJSON(b []byte) (err error) {
	type plain registration
	if err := json.Unmarshal(b, (*plain)(r)); err != nil {
		return err
	}
	// Clients send empty tags and checks for none.
	r.Tags = slices.DeleteFunc(r.Tags, func(tag string) bool { return tag == "" })
	r.Checks = slices.DeleteFunc(append([]*checkBody{r.Check}, r.Checks...), func(c *checkBody) bool {
		return c == nil || reflect.ValueOf(*c).IsZero()
	})
	r.extra, err = convert.ParseExtra(b)
	return err
}

// serviceName returns the name of the service: in Name for an agent, in Service for the catalog.
func (r *registration) serviceName() string { return cmp.Or(r.Name, r.Service) }

// serviceID returns the id, by default the name.
func (r *registration) serviceID() string { return cmp.Or(r.ID, r.serviceName()) }

// record returns the instance without its checks. Its id is the one that clients know.
func (r *registration) record() (*record.Service, error) {
	s := &record.Service{
		Name: r.serviceName(), Id: r.serviceID(), DependsOnNode: true,
		Address: r.Address, Port: r.Port, Tags: r.Tags, Meta: record.PairsOf(r.Meta), Extra: r.extra,
	}
	if s.Name == "" {
		return nil, refuse("Missing service name")
	}
	if err := r.requireDefault(); err != nil {
		return nil, err
	}
	if r.Weights != (weights{}) {
		s.Weights = &record.Weights{Passing: r.Weights.Passing, Warning: r.Weights.Warning}
	}
	return s, convert.CheckInstanceAddresses(s)
}

// catalogRecord is record for the catalog, which has the checks beside the service.
func (r *registration) catalogRecord() (*record.Service, error) {
	if len(r.Checks) > 0 {
		return nil, refuse("Invalid service: the catalog runs no checks, and takes none inside Service; " +
			"register the service at /v1/agent/service/register")
	}
	return r.record()
}

// checkBody is a check in the body of a registration with the agent.
type checkBody struct {
	tenancy
	ID, CheckID, Name, Notes, Status, ServiceID string

	TTL, Interval, Timeout, DeregisterCriticalServiceAfter duration

	HTTP, TCP, GRPC, Method, Body, TLSServerName string
	Header                                       map[string][]string
	TCPUseTLS, GRPCUseTLS, TLSSkipVerify         bool
	DisableRedirects                             bool

	SuccessBeforePassing, FailuresBeforeWarning, FailuresBeforeCritical uint32

	// Konsul does not offer these checks. The first two would make a node run programs for its
	// clients.
	Script, DockerContainerID                       string
	Args, ScriptArgs                                []string
	UDP, H2PING, AliasNode, AliasService, OSService string
}

// unsupported returns an error for a check that Konsul does not run.
func (b *checkBody) unsupported() error {
	switch {
	case b.Script != "", b.DockerContainerID != "", len(b.Args) > 0, len(b.ScriptArgs) > 0:
		return refuse("Scripts are disabled on this agent: Konsul runs no programs for its clients; " +
			"use a check with TTL, HTTP, TCP or GRPC, " +
			"or put the check into a definition file of `konsul host-agent --enable-local-script-checks`")
	case b.UDP != "", b.H2PING != "", b.AliasNode != "", b.AliasService != "", b.OSService != "":
		return refuse("Konsul has no checks with UDP, H2PING, AliasNode, AliasService or OSService; " +
			"use a check with TTL, HTTP, TCP or GRPC")
	case b.TTL != 0 && b.HTTP+b.TCP+b.GRPC != "":
		return refuse("Invalid check: TTL cannot be combined with HTTP, TCP or GRPC; register two checks")
	case cmp.Or(b.HTTP, b.TCP, b.GRPC) != b.HTTP+b.TCP+b.GRPC: // Consul would run only the first
		return refuse("Invalid check: HTTP, TCP and GRPC cannot be combined; register a check for each")
	}
	return b.requireDefault()
}

// record returns the check with an id.
func (b *checkBody) record(id string) (*record.Check, error) {
	if err := b.unsupported(); err != nil {
		return nil, err
	}
	status, err := statusOf(b.Status)
	if err != nil {
		return nil, err
	}
	check := &record.Check{
		Id: id, NodeScoped: true, Name: b.Name, Notes: b.Notes, Status: cmp.Or(status, record.Status_CRITICAL),
		DeregisterAfter: int64(b.DeregisterCriticalServiceAfter),
	}
	if check.DeregisterAfter > 0 {
		check.DeregisterAfter = max(check.DeregisterAfter, int64(minDeregisterAfter))
	}
	switch {
	case b.TTL != 0:
		check.Kind = record.Check_TTL
		check.Ttl = int64(b.TTL)
	case b.HTTP != "":
		check.Kind = record.Check_HTTP
		check.Target = bracketedIPv4.ReplaceAllString(b.HTTP, "$1$2")
		check.Method = b.Method
		check.Headers = record.HeadersOf(b.Header)
		check.Body = b.Body
		check.DisableRedirects = b.DisableRedirects
	case b.TCP != "":
		check.Kind = record.Check_TCP
		check.Target = b.TCP
		check.Tls = b.TCPUseTLS
	case b.GRPC != "":
		check.Kind = record.Check_GRPC
		check.Target = b.GRPC
		check.Tls = b.GRPCUseTLS
	default:
		return nil, refuse("Invalid check %q: it must have TTL, HTTP, TCP or GRPC", id)
	}
	if check.Tls || check.Kind == record.Check_HTTP { // clients also send these fields without TLS
		check.TlsServerName = b.TLSServerName
		check.TlsSkipVerify = b.TLSSkipVerify
	}
	if check.Target != "" {
		if b.Interval <= 0 {
			return nil, refuse("Invalid check %q: Interval must be > 0 for a check with HTTP, TCP or GRPC", id)
		}
		interval := max(time.Duration(b.Interval), registry.MinCheckInterval)
		timeout := min(cmp.Or(time.Duration(b.Timeout), defaultTimeout), registry.MaxCheckTimeout)
		check.Interval = int64(interval)
		check.Timeout = int64(max(timeout, registry.MinCheckTimeout))
		check.PassingAfter = b.SuccessBeforePassing
		check.CriticalAfter = b.FailuresBeforeCritical
		if b.FailuresBeforeWarning < b.FailuresBeforeCritical { // otherwise the check is critical first
			check.WarningAfter = b.FailuresBeforeWarning
		}
	}
	return check, nil
}

const (
	// defaultTimeout is that of a check that does not have one.
	defaultTimeout = 10 * time.Second
	// minDeregisterAfter is Consul's documented minimum. A new check is critical, so a shorter time
	// would deregister a program that is still starting.
	minDeregisterAfter = time.Minute
)

// bracketedIPv4 matches the start of a URL such as http://[10.0.0.1]:80, which Fabio sends and
// net/url refuses.
var bracketedIPv4 = regexp.MustCompile(`^(https?://)\[([0-9.]+)\]`)

// checks returns the checks of a registration with their ids.
func (r *registration) checks(s *record.Service) (all []*record.Check, err error) {
	for i, b := range r.Checks {
		check, err := b.record(b.idIn(s, i, len(r.Checks)))
		if err != nil {
			return nil, err
		}
		all = append(all, check)
	}
	return all, nil
}

// idIn returns the id of check i of the n checks of an instance. It also sets the default name.
func (b *checkBody) idIn(s *record.Service, i, n int) string {
	b.Name = cmp.Or(b.Name, fmt.Sprintf("Service '%s' check", s.Name))
	id := "service:" + s.Id
	if n > 1 {
		id = fmt.Sprintf("%s:%d", id, i+1)
	}
	return cmp.Or(b.CheckID, b.ID, id)
}
