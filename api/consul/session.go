package consul

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/catalog/checkstatus"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
)

const (
	maxSessionBody   = 64 << 10
	maxSessionTTL    = 24 * time.Hour
	defaultLockDelay = 15 * time.Second
	maxLockDelay     = time.Minute
)

// ttlFactor is for how many TTLs Consul keeps a session. Programs rely on it: Patroni and libkv send half of the time
// that they need, so a session that ends after one TTL gives their lock two holders (hashicorp/consul#524).
const ttlFactor = 2

// sessionRequest is the body of session/create.
type sessionRequest struct {
	Name, Node, Behavior, TTL string

	LockDelay json.RawMessage
	// Checks is the old name of NodeChecks; it may also name checks of services.
	Checks, NodeChecks []string
	ServiceChecks      []serviceCheck
}

type serviceCheck struct{ ID string }

// sessionCreate is PUT /v1/session/create.
func (c *call) sessionCreate() error {
	var in sessionRequest
	if err := c.decode("Session", maxSessionBody, &in); err != nil {
		return err
	}
	create := &command.SessionCreate{Id: newID(), Name: in.Name}
	if err := c.readTimes(&in, create); err != nil {
		return err
	}
	switch in.Behavior {
	case "", "release":
	case "delete":
		create.Behavior = command.SessionCreate_DELETE
	default:
		return refuse500("Invalid Behavior setting '%s': it must be release or delete", in.Behavior)
	}
	if err := c.bindSession(&in, create); err != nil {
		return err
	}
	if _, err := c.Apply(command.Type_TYPE_SESSION_CREATE, create); err != nil {
		return err
	}
	return c.reply(struct{ ID string }{create.Id})
}

func newID() string {
	var id [16]byte
	rand.Read(id[:])
	return fmt.Sprintf("%x-%x-%x-%x-%x", id[:4], id[4:6], id[6:8], id[8:10], id[10:])
}

func (c *call) readTimes(in *sessionRequest, create *command.SessionCreate) error {
	delay, err := readLockDelay(in.LockDelay)
	if err != nil {
		return refuse("Invalid LockDelay %s: it must be a duration such as \"15s\", or a number of seconds", in.LockDelay)
	}
	create.LockDelay = int64(min(delay, maxLockDelay))
	if in.TTL == "" {
		return nil
	}
	ttl, err := time.ParseDuration(in.TTL)
	if least := c.surface.cfg.MinSessionTTL; err != nil || ttl != 0 && (ttl < least || ttl > maxSessionTTL) {
		return refuse500("Invalid Session TTL '%s': it must be between %v and %v", in.TTL, least, maxSessionTTL)
	}
	create.Ttl = int64(ttlFactor * ttl)
	return nil
}

// readLockDelay reads a duration, or a number: below 1000 it is in seconds, else in nanoseconds.
func readLockDelay(raw json.RawMessage) (time.Duration, error) {
	if len(raw) == 0 || string(raw) == "null" {
		return defaultLockDelay, nil
	}
	var d time.Duration
	var text string
	if err := json.Unmarshal(raw, &text); err == nil {
		if d, err = time.ParseDuration(text); err != nil {
			return 0, err
		}
	} else {
		var number float64
		if err := json.Unmarshal(raw, &number); err != nil {
			return 0, err
		}
		if number < 1000 {
			number *= float64(time.Second)
		}
		d = time.Duration(min(number, float64(maxLockDelay)))
	}
	if d < 0 {
		return 0, errors.New("is negative")
	}
	return d, nil
}

// bindSession finds the node and the checks that a session depends on. All of them must exist, and none may be critical.
func (c *call) bindSession(in *sessionRequest, create *command.SessionCreate) error {
	v, _, err := c.Read(api.ReadRequest{})
	if err != nil {
		return err
	}
	defer v.Close()
	create.Node = c.Node().NodeID()
	if in.Node != "" {
		all, err := readNodes(v)
		if err != nil {
			return err
		}
		node := all.named(in.Node)
		if node == nil {
			return refuse500("Missing node registration: there is no node %q", in.Node)
		}
		create.Node = node.Id
	}
	everything, err := c.Node().ViewAt(v.Index()) // v has only the checks that the token may read
	if err != nil {
		return err
	}
	defer everything.Close()
	state, err := checkstatus.Read(everything, len(in.ServiceChecks)+len(in.Checks) > 0, c.Node().NodeID())
	if err != nil {
		return err
	}
	create.NodeChecks, create.ServiceChecks = in.checks(state, create.Node)
	if check, failed := state.Failed(&record.Session{Node: create.Node, NodeChecks: create.NodeChecks, ServiceChecks: create.ServiceChecks}); failed {
		return refuse500("Check '%s' is critical, or does not exist on the session's node", check)
	}
	return nil
}

// checks returns the checks that a session depends on: serfHealth if the request names none, and only the existence of
// the node if its lists are empty.
func (in *sessionRequest) checks(state *checkstatus.State, node string) (ofNode, ofServices []string) {
	for _, check := range in.ServiceChecks {
		ofServices = append(ofServices, check.ID)
	}
	ofNode = in.NodeChecks
	for _, id := range in.Checks {
		if _, found := state.Service(node, id); found {
			ofServices = append(ofServices, id)
		} else {
			ofNode = append(ofNode, id)
		}
	}
	if in.NodeChecks == nil && in.Checks == nil {
		return []string{checkstatus.SerfHealth}, ofServices
	}
	if len(ofNode) == 0 {
		ofNode = []string{checkstatus.NodeExists}
	}
	return ofNode, ofServices
}

// sessionDestroy is PUT /v1/session/destroy/{session}.
func (c *call) sessionDestroy() error {
	id, err := c.Param("session")
	if err != nil {
		return err
	}
	res, err := c.Apply(command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: id})
	if err != nil && res.GetCode() != command.Result_SESSION_NOT_FOUND {
		return err
	}
	return c.answer(true)
}

// sessionRenew is PUT /v1/session/renew/{session}.
func (c *call) sessionRenew() error {
	id, err := c.Param("session")
	if err != nil {
		return err
	}
	res, err := c.Apply(command.Type_TYPE_SESSION_RENEW, &command.SessionRenew{Id: id})
	if res.GetCode() == command.Result_SESSION_NOT_FOUND {
		return notFound("Session id '%s' not found", id)
	}
	if err != nil {
		return err
	}
	v, _, err := c.Read(api.ReadRequest{})
	if err != nil {
		return err
	}
	defer v.Close()
	return c.oneSession(v, id)
}

// sessionInfo is GET /v1/session/info/{session}.
func (c *call) sessionInfo() error {
	id, err := c.Param("session")
	if err != nil {
		return err
	}
	v, err := c.open(fsm.Filter{Sessions: true}, fsm.Filter{Nodes: true})
	if err != nil {
		return err
	}
	defer v.Close()
	if id, err = c.realSession(v, id); err != nil {
		return err
	}
	return c.oneSession(v, id)
}

// realSession returns the id of a session. A token that may only read sessions knows it by a derived one.
func (c *call) realSession(v api.View, shown string) (id string, err error) {
	if c.shownSession(shown) == shown {
		return shown, nil
	}
	err = v.Sessions(func(s *record.Session, _ int64) error {
		if c.shownSession(s.Id) == shown {
			id = s.Id
			return mvcc.ErrStop
		}
		return nil
	})
	return id, err
}

// oneSession answers with a list of one session, or of none if it does not exist.
func (c *call) oneSession(v api.View, id string) error {
	s, _, err := v.Session(id)
	if errors.Is(err, registry.ErrSessionNotFound) {
		return c.reply([]session{})
	}
	if err != nil {
		return err
	}
	all, err := readNodes(v)
	if err != nil {
		return err
	}
	return c.reply([]session{c.session(all, s)})
}

// sessionList is GET /v1/session/list, and /v1/session/node/{node}.
func (c *call) sessionList() error {
	v, err := c.open(fsm.Filter{Sessions: true}, fsm.Filter{Nodes: true})
	if err != nil {
		return err
	}
	defer v.Close()
	all, err := readNodes(v)
	if err != nil {
		return err
	}
	only := ""
	if name, err := c.Param("node"); err == nil && name != "" {
		if only = name; all.named(name) != nil {
			only = all.named(name).Id
		}
	}
	l := c.list()
	err = v.Sessions(func(s *record.Session, _ int64) error {
		if only != "" && s.Node != only {
			return nil
		}
		element, err := json.Marshal(c.session(all, s))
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

// session is a session in answers.
type session struct {
	ID, Name, Node string
	LockDelay      time.Duration // a number of nanoseconds
	Behavior, TTL  string
	NodeChecks     []string
	ServiceChecks  []serviceCheck

	CreateIndex, ModifyIndex uint64
}

func (c *call) session(all nodes, s *record.Session) session {
	out := session{
		ID: c.shownSession(s.Id), Name: s.Name, Node: all.byID(s.Node).Name,
		LockDelay: time.Duration(s.LockDelay), Behavior: "release", TTL: ttlText(requestedTTL(s)),
		NodeChecks:  slices.DeleteFunc(append([]string{}, s.NodeChecks...), func(id string) bool { return id == checkstatus.NodeExists }),
		CreateIndex: s.CreateIndex, ModifyIndex: s.ModifyIndex,
	}
	if s.Behavior == uint32(command.SessionCreate_DELETE) {
		out.Behavior = "delete"
	}
	for _, id := range s.ServiceChecks {
		out.ServiceChecks = append(out.ServiceChecks, serviceCheck{id})
	}
	return out
}

// requestedTTL returns the TTL that the creator of a session sent.
func requestedTTL(s *record.Session) time.Duration {
	if native := len(s.NodeChecks) == 0; native { // see sessionRequest.checks
		return time.Duration(s.Ttl)
	}
	return time.Duration(s.Ttl) / ttlFactor
}

// ttlText formats a TTL in seconds, as most clients write it, because some of them read no other form.
func ttlText(ttl time.Duration) string {
	switch {
	case ttl == 0:
		return ""
	case ttl%time.Second == 0:
		return fmt.Sprintf("%ds", ttl/time.Second)
	}
	return ttl.String()
}
