package native

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/jsonbody"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// monitoringHandlers serves the routes that describe this node. They also work on an overloaded
// node.
type monitoringHandlers struct {
	svc      *service.Service
	gatherer prometheus.Gatherer
	options  promhttp.HandlerOpts
}

// newMonitoring registers the metrics of the service.
func newMonitoring(svc *service.Service, cfg Config) monitoringHandlers {
	cfg.Registerer.MustRegister(svc.Admin.Collectors()...)
	cfg.Registerer.MustRegister(svc.Watches.Collector(), svc.Registry.Collector())
	return monitoringHandlers{svc, cfg.Gatherer, promhttp.HandlerOpts{
		ErrorLog:      svc.Config().Logger.StandardLogger(nil),
		ErrorHandling: promhttp.ContinueOnError,
	}}
}

func (h monitoringHandlers) routes() []api.Route {
	return []api.Route{
		{Method: http.MethodGet, Pattern: "/", Serve: h.welcome, Permission: permission.Open, Exempt: true},
		{
			Method:     http.MethodGet,
			Pattern:    "/health",
			Serve:      noParams(h.health),
			Permission: h.svc.Admin.Monitoring(),
			Exempt:     true,
		},
		{Method: http.MethodGet, Pattern: "/health/live", Serve: h.live, Permission: permission.Open, Exempt: true},
		{Method: http.MethodGet, Pattern: "/health/ready", Serve: h.ready, Permission: permission.Open, Exempt: true},
		{
			Method:     http.MethodGet,
			Pattern:    "/metrics",
			Serve:      h.metrics,
			Permission: h.svc.Admin.Monitoring(),
			Exempt:     true,
		},
	}
}

func (h monitoringHandlers) health(r *api.Request) error {
	health, err := h.svc.Admin.Health(r.Context(), r.Caller())
	if health.Status == wire.NodeUnhealthy {
		return jsonbody.Send(r, http.StatusServiceUnavailable, health)
	}
	return respond(r, health, err)
}

func (h monitoringHandlers) live(r *api.Request) error {
	return jsonbody.Send(r, http.StatusOK, wire.Probe{Status: "alive"})
}

func (h monitoringHandlers) ready(r *api.Request) error {
	return respond(r, wire.Probe{Status: "ready"}, h.svc.Admin.Ready(r.Context()))
}

// metrics responds with the node's metrics, and with those that depend on the caller's permissions.
func (h monitoringHandlers) metrics(r *api.Request) error {
	ofCaller := prometheus.NewRegistry()
	ofCaller.MustRegister(h.svc.Registry.CollectorFor(r.Caller()))
	return r.Delegate(promhttp.HandlerFor(prometheus.Gatherers{h.gatherer, ofCaller}, h.options))
}
