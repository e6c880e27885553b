package v1

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/registry"
)

const (
	maxSessionBody = 64 << 10
	maxSessionTTL  = 24 * time.Hour
	maxLockDelay   = time.Minute
)

// ttlFactor is the number of TTLs for which Consul keeps a session. Programs rely on it: Patroni
// and libkv send half of the time that they need, so a session that ends after one TTL gives their
// lock two holders (hashicorp/consul#524).
const ttlFactor = 2

// sessionRequest is the body of session/create.
type sessionRequest struct {
	tenancy
	Name, Node, Behavior, TTL string

	LockDelay json.RawMessage
	// Checks is the old name of NodeChecks; it may also name checks of services.
	Checks, NodeChecks []string
	ServiceChecks      []serviceCheck
}

type serviceCheck struct {
	ID        string
	Namespace string `json:",omitempty"`
}

// sessionCreate is PUT /v1/session/create.
func (c serverCall) sessionCreate() error {
	var in sessionRequest
	if err := c.decode("Session", maxSessionBody, &in); err != nil {
		return err
	}
	spec, err := in.spec(c.frontend.cfg.MinSessionTTL)
	if err != nil {
		return err
	}
	id, _, err := c.svc.Sessions.Create(c.Context(), c.Caller(), spec)
	switch failing, ok := errors.AsType[*registry.FailingCheckError](err); {
	case ok:
		return refuse500("Check '%s' is critical, or does not exist on the session's node", failing.Check)
	case errors.Is(err, registry.ErrNodeNotFound):
		return refuse500("Missing node registration: there is no node %.200q", cmp.Or(in.Node, c.Caller().Host()))
	case err != nil:
		return err
	}
	return c.reply(struct{ ID string }{id})
}

// spec returns the session with Consul's defaults.
func (in *sessionRequest) spec(minTTL time.Duration) (registry.SessionSpec, error) {
	spec := registry.SessionSpec{Name: in.Name, DeleteKeys: in.Behavior == "delete", Binding: in.binding()}
	err := in.requireDefault()
	for _, check := range in.ServiceChecks {
		err = cmp.Or(err, namespaces.check("field", "Namespace", check.Namespace))
	}
	if err != nil {
		return spec, err
	}
	delay, err := readLockDelay(in.LockDelay)
	if err != nil {
		return spec, refuse("Invalid LockDelay %s: it must be a duration such as \"15s\", or a number of seconds",
			in.LockDelay)
	}
	ttl, err := wire.ParseDuration(cmp.Or(in.TTL, "0"))
	if err != nil {
		return spec, refuse500("Invalid Session TTL '%s': it %v", in.TTL, err)
	}
	if ttl != 0 && (ttl < minTTL || ttl > maxSessionTTL) {
		return spec, refuse500("Invalid Session TTL '%s': it must be between %v and %v", in.TTL, minTTL, maxSessionTTL)
	}
	if !slices.Contains([]string{"", "release", "delete"}, in.Behavior) {
		return spec, refuse500("Invalid Behavior setting '%s': it must be release or delete", in.Behavior)
	}
	spec.TTL = ttl
	spec.Grace = (ttlFactor - 1) * ttl
	spec.LockDelay = min(delay, maxLockDelay)
	return spec, nil
}

// binding returns the node and the checks. A request without lists of the node's checks means
// serfHealth.
func (in *sessionRequest) binding() *registry.SessionBinding {
	b := &registry.SessionBinding{Node: in.Node, NodeChecks: in.NodeChecks, Checks: in.Checks}
	if in.NodeChecks == nil && in.Checks == nil {
		b.NodeChecks = []string{registrystate.SerfHealth}
	}
	for _, check := range in.ServiceChecks {
		b.ServiceChecks = append(b.ServiceChecks, check.ID)
	}
	return b
}

// readLockDelay reads a duration, or a number: below 1000 it is in seconds, else in nanoseconds.
func readLockDelay(raw json.RawMessage) (time.Duration, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return registry.DefaultLockDelay, nil
	}
	var text string
	if json.Unmarshal(raw, &text) == nil {
		return wire.ParseDuration(text)
	}
	var number float64
	if err := json.Unmarshal(raw, &number); err != nil || number < 0 {
		return 0, cmp.Or(err, errors.New("is negative"))
	}
	if number < 1000 {
		number *= float64(time.Second)
	}
	return time.Duration(min(number, float64(maxLockDelay))), nil
}

// sessionDestroy is PUT /v1/session/destroy/{session}.
func (c serverCall) sessionDestroy() error {
	id := c.Param("session")
	_, err := c.svc.Sessions.Destroy(c.Context(), c.Caller(), id)
	if err != nil && !errors.Is(err, registrystate.ErrSessionNotFound) {
		return err
	}
	return c.sendBool(true)
}

// sessionRenew is PUT /v1/session/renew/{session}.
func (c serverCall) sessionRenew() error {
	id := c.Param("session")
	_, err := c.svc.Sessions.Renew(c.Context(), c.Caller(), id)
	if errors.Is(err, registrystate.ErrSessionNotFound) {
		return notFound("Session id '%s' not found", id)
	}
	if err != nil {
		return err
	}
	v, _, err := c.svc.Read(c.Context(), c.Caller(), service.ReadOptions{})
	if err != nil {
		return err
	}
	defer v.Close()
	return c.oneSession(v, id)
}

// sessionInfo is GET /v1/session/info/{session}.
func (c serverCall) sessionInfo() error {
	id := c.Param("session")
	v, err := c.open(fsm.Filter{Sessions: true}, fsm.Filter{Nodes: true})
	if err != nil {
		return err
	}
	defer v.Close()
	return c.oneSession(v, id)
}

// oneSession responds with a list of one session, or of none if it does not exist.
func (c serverCall) oneSession(v service.View, id string) error {
	s, _, err := v.Session(id)
	if errors.Is(err, registrystate.ErrSessionNotFound) {
		return c.reply([]session{})
	}
	if err != nil {
		return err
	}
	n, err := v.Node(s.Node)
	if err != nil {
		return err
	}
	return c.reply([]session{sessionOf(n, s)})
}

// sessionList is GET /v1/session/list, and /v1/session/node/{node}.
func (c serverCall) sessionList() error {
	only, err := c.sessionNode()
	if err != nil {
		return err
	}
	v, err := c.open(fsm.Filter{Sessions: true}, fsm.Filter{Nodes: true})
	if err != nil {
		return err
	}
	defer v.Close()
	l := c.list()
	err = v.Sessions(func(s *record.Session, _ int64) error {
		if only != "" && !keys.SameName(s.Node, only) {
			return nil
		}
		n, err := v.Node(s.Node)
		if err != nil {
			return err
		}
		element, err := json.Marshal(sessionOf(n, s))
		if err != nil {
			return err
		}
		return l.add(element)
	})
	if err != nil {
		return err
	}
	return l.end()
}

// sessionNode returns the id of the node in the path; "" if the path has none.
func (c serverCall) sessionNode() (string, error) {
	name := c.Param("node")
	if name == "" {
		return "", nil
	}
	v, err := c.catalog()
	if err != nil {
		return "", err
	}
	defer v.Close()
	return cmp.Or(v.NodeNamed(name).GetId(), name), nil
}

// session is a session in responses.
type session struct {
	ID, Name, Node string
	LockDelay      time.Duration // a number of nanoseconds
	Behavior, TTL  string
	NodeChecks     []string
	ServiceChecks  []serviceCheck

	CreateIndex, ModifyIndex uint64
}

func sessionOf(n *record.Node, s *record.Session) session {
	out := session{
		ID: s.Id, Name: s.Name, Node: n.Name,
		LockDelay: time.Duration(s.LockDelay), Behavior: "release", TTL: ttlText(time.Duration(s.Ttl - s.Grace)),
		NodeChecks: slices.DeleteFunc(append([]string{}, s.NodeChecks...), func(id string) bool {
			return id == registrystate.NodeExists
		}),
		CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex,
	}
	if registry.DeletesKeys(s) {
		out.Behavior = "delete"
	}
	for _, id := range s.ServiceChecks {
		out.ServiceChecks = append(out.ServiceChecks, serviceCheck{ID: id})
	}
	return out
}

// ttlText formats a TTL in seconds, as most clients write it, because some of them read no other
// form.
func ttlText(ttl time.Duration) string {
	switch {
	case ttl == 0:
		return ""
	case ttl%time.Second == 0:
		return fmt.Sprintf("%ds", ttl/time.Second)
	}
	return ttl.String()
}
