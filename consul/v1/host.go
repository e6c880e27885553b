package v1

import (
	"errors"
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/registry"
)

// HostSurface returns the part of the API that a host agent serves itself. svc comes from
// service.NewAgent. datacenter returns the name of the servers' datacenter, and replaces that in
// cfg.
func HostSurface(svc *service.Service, cfg Config, datacenter func() string) api.Surface {
	f := newSurface(svc, cfg)
	f.datacenter = datacenter
	var all []api.Route
	add := f.adder(&all)
	add.forAgent(http.MethodGet, "/agent/self", acl.Read, (*call).hostSelf)
	add.forAgent(http.MethodGet, "/agent/metrics", acl.Read, (*call).agentMetrics)
	add(http.MethodPut, "/agent/leave", permission.OnEach(acl.Write, acl.Agents), (*call).hostLeave)
	add(http.MethodPut, "/agent/reload", permission.OnEach(acl.Write, acl.Agents), (*call).hostReload)
	f.addAgent(add)
	return describeSurface(all)
}

// hostReload is PUT /v1/agent/reload. Consul's response is empty, and its clients ignore a body.
func (c *call) hostReload() error {
	problems, err := c.registry().ReloadLocal(c.Context(), c.Caller())
	if _, ok := errors.AsType[registry.ReloadError](err); ok {
		return refuse500("%v", err)
	}
	if err != nil {
		return err
	}
	return c.reply(object{"Problems": append([]string{}, problems...)})
}

// hostSelf is GET /v1/agent/self on a host agent.
func (c *call) hostSelf() error {
	v, err := c.catalog()
	if err != nil {
		return err
	}
	defer v.Close()
	self := v.Node(c.agent())
	return c.reply(c.surface.describeAgent(self, self, object{"consul": object{"server": "false"}}))
}

// hostLeave is PUT /v1/agent/leave on a host agent.
func (c *call) hostLeave() error {
	return c.done(c.registry().LeaveLocal(c.Context(), c.Caller()))
}
