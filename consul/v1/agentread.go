package v1

import (
	"fmt"
	"hash/fnv"
	"iter"
	"net/http"
	"slices"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/jsonwire"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/seq"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/registry"
)

// agentServices is GET /v1/agent/services.
func (c *call) agentServices() error {
	agent := c.agent()
	return c.respondList(registrystate.Scope{NodeID: agent}, func(v *catalogView, l *list) error {
		v.ShowAgent(agent)
		l.asObject()
		return l.addInstances(v.LocalInstances(agent), c.appendAgentService)
	})
}

// appendAgentService appends an instance as the agent shows it.
func (c *call) appendAgentService(dst []byte, s *record.Service) []byte {
	dst = c.frontend.appendRegistration(dst, nil, s, agentDefaults)
	return append(jsonwire.AppendStringField(dst, `,"Datacenter":`, c.frontend.datacenter()), '}')
}

// agentService is GET /v1/agent/service/{service}. With the parameter hash it waits until the
// service has another hash.
func (c *call) agentService() error {
	id := c.Param("service")
	for end := time.Now().Add(c.wait); ; {
		v, err := c.catalog()
		if err != nil {
			return err
		}
		v.ShowAgent(c.agent())
		in := v.LocalInstance(c.agent(), id)
		index := v.Index()
		v.Close()
		if in.Service == nil {
			return notFound("unknown service ID: %s", id)
		}
		body := c.appendAgentService(nil, in.Service)
		h := fnv.New64a()
		_, _ = h.Write(body)
		hash := fmt.Sprintf("%016x", h.Sum64())
		left := time.Until(end)
		if hash != c.query.Get("hash") || left <= 0 {
			c.Header().Set("X-Consul-ContentHash", hash)
			body = jsonwire.AppendStringField(body[:len(body)-1], `,"ContentHash":`, hash)
			return c.Send(http.StatusOK, api.JSON, c.indented(append(body, '}')))
		}
		q := registry.Query{
			ReadOptions: service.ReadOptions{After: index, Wait: left},
			Scope:       registrystate.Scope{Service: in.Name},
		}
		if err := c.frontend.reader.Await(c.Context(), c.Caller(), q); err != nil {
			return err
		}
	}
}

// agentChecks is GET /v1/agent/checks. It omits SerfHealth, which is the cluster's check.
func (c *call) agentChecks() error {
	agent := c.agent()
	return c.respondList(registrystate.Scope{NodeID: agent}, func(v *catalogView, l *list) error {
		v.ShowAgent(agent)
		l.asObject()
		self := v.Node(agent)
		listed := map[string]bool{}
		add := func(of *record.Service, check *record.Check) error {
			id := registrystate.CheckID(of, check)
			if listed[id] { // the native API allows several checks with one id
				return nil
			}
			if v.Contested(agent, id) { // all ids of the shared node would take megabytes
				listed[id] = true
			}
			l.element = c.appendCheck(l.element[:0], self, of, check)
			return l.addNamed(id, l.element)
		}
		for _, check := range v.NodeChecks(agent) {
			if err := add(nil, check); err != nil {
				return err
			}
		}
		for in := range v.InstancesOn(agent) {
			for _, check := range in.Checks {
				if err := add(in.Service, check); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// statuses are from the best to the worst, with the status codes of responses.
var statuses = []struct {
	name string
	code int
}{
	{"passing", http.StatusOK},
	{"warning", http.StatusTooManyRequests},
	{"critical", http.StatusServiceUnavailable},
	{"maintenance", http.StatusServiceUnavailable},
}

// agentHealthByID is GET /v1/agent/health/service/id/{service}.
func (c *call) agentHealthByID() error {
	v, err := c.catalog()
	if err != nil {
		return err
	}
	defer v.Close()
	v.ShowAgent(c.agent())
	self := v.Node(c.agent())
	in := v.LocalInstance(c.agent(), c.Param("service"))
	status, code := v.worstStatus(self, instancesOf(self, slices.Values([]registrystate.Instance{in})))
	switch {
	case c.query.Get("format") == "text":
		return c.Send(code, api.ContentType{"text/plain"}, []byte(status))
	case code == http.StatusNotFound:
		return c.replyWith(code, nil)
	}
	c.Out = c.indented(v.appendHealth(nil, self, in))
	return c.Send(code, api.JSON, c.Out)
}

// agentHealthByName is GET /v1/agent/health/service/name/{name}.
func (c *call) agentHealthByName() error {
	v, err := c.catalog()
	if err != nil {
		return err
	}
	defer v.Close()
	v.ShowAgent(c.agent())
	self := v.Node(c.agent())
	local := instancesOf(self, v.Instances(c.Param("name")))
	status, code := v.worstStatus(self, local) // the status of the response precedes its body
	if c.query.Get("format") == "text" {
		return c.Send(code, api.ContentType{"text/plain"}, []byte(status))
	}
	l := c.list()
	l.status = code
	for in := range local {
		l.element = v.appendHealth(l.element[:0], self, in)
		if err := l.add(l.element); err != nil {
			return err
		}
	}
	return l.end()
}

// instancesOf returns the candidates that are on a node.
func instancesOf(n *record.Node, candidates iter.Seq[registrystate.Instance]) iter.Seq[registrystate.Instance] {
	return seq.Where(candidates, func(in registrystate.Instance) bool { return keys.SameName(in.GetNode(), n.Id) })
}

// worstStatus returns the worst status of the agent's instances, and the status code of the
// response: 404 if there is no instance.
func (v *catalogView) worstStatus(self *record.Node, local iter.Seq[registrystate.Instance]) (name string, code int) {
	found, worst := false, 0
	for in := range local {
		found = true
		worst = max(worst, severity(in, v.inheritedChecks(self, in)))
	}
	if !found {
		return "critical", http.StatusNotFound
	}
	return statuses[worst].name, statuses[worst].code
}

// appendHealth appends a service of the agent as /v1/agent/health has it.
func (v *catalogView) appendHealth(dst []byte, self *record.Node, in registrystate.Instance) []byte {
	inherited := v.inheritedChecks(self, in)
	dst = jsonwire.AppendStringField(dst, `{"AggregatedStatus":`, statuses[severity(in, inherited)].name)
	dst = v.c.appendAgentService(append(dst, `,"Service":`...), in.Service)
	return v.c.appendChecks(dst, self, in, slices.DeleteFunc(inherited, func(check *record.Check) bool {
		return check.Id == registrystate.SerfHealth && check.Status == record.Status_PASSING // Consul's agent omits it
	}))
}

// severity returns the index in statuses for an instance with these checks of its node.
func severity(in registrystate.Instance, inherited []*record.Check) int {
	if !in.Healthy() && slices.ContainsFunc(slices.Concat(inherited, in.Checks), registrystate.IsMaintenance) {
		return len(statuses) - 1
	}
	return int(in.Status() - record.Status_PASSING)
}
