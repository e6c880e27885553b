package consul

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/internal/security/acl"
)

// HostSurface returns the part of the API that a host agent serves itself. svc comes from
// service.NewAgent. datacenter returns the name of the servers' datacenter, and replaces that in
// cfg.
func HostSurface(svc *service.Service, cfg Config, datacenter func() string) api.Surface {
	f := newSurface(svc, cfg)
	f.datacenter = datacenter
	var all []api.Route
	add := f.adder(&all)
	add(http.MethodGet, "/agent/self", permission.On(acl.Cluster, acl.Read), (*call).hostSelf)
	add(http.MethodGet, "/agent/metrics", permission.On(acl.Cluster, acl.Read), (*call).agentMetrics)
	f.addAgent(add)
	return describeSurface(all)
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
