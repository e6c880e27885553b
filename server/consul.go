package server

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/consul"
	"github.com/neogan74/konsul/consul/aclrules"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/registry/checks"
)

// This is the only file of the package that imports consul/.

// consulRules translates policies in Consul's language.
var consulRules aclrules.Language

// withConsul adds /v1 to the frontends. It also adds the routes for host agents to the first one,
// which is the native API.
func (s *Server) withConsul(
	frontends []api.Frontend, svc *service.Service, metrics prometheus.Gatherer,
) []api.Frontend {
	frontends[0].Routes = append(frontends[0].Routes, consul.HostRoutes(svc, s.cfg.Datacenter, s.cfg.DNS.Domain)...)
	return append(frontends, v1.Frontend(svc, v1.Config{
		Datacenter:    s.cfg.Datacenter,
		MinSessionTTL: s.cfg.SessionTTLMin,
		Version:       s.version,
		Revision:      s.revision,
		DNSDomain:     s.cfg.DNS.Domain,
		Gatherer:      metrics,
		Probe:         checks.NewOnce().Succeed,
	}))
}
