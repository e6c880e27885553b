package native

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus/promhttp"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/jsonbody"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/client/wire"
)

// monitoring serves the routes that describe this node. They also work on an overloaded node.
type monitoring struct {
	svc        *service.Service
	prometheus http.Handler
}

// newMonitoring registers the metrics of the service.
func newMonitoring(svc *service.Service, cfg Config) monitoring {
	cfg.Registerer.MustRegister(svc.Admin.Collectors()...)
	return monitoring{svc, promhttp.HandlerFor(cfg.Gatherer, promhttp.HandlerOpts{
		ErrorLog:      svc.Config().Logger.StandardLogger(nil),
		ErrorHandling: promhttp.ContinueOnError,
	})}
}

func (h monitoring) routes() []api.Route {
	return []api.Route{
		{Method: http.MethodGet, Pattern: "/", Serve: h.welcome, Permission: service.Open, Exempt: true},
		{Method: http.MethodGet, Pattern: "/health", Serve: h.health, Permission: h.svc.Admin.Monitoring(), Exempt: true},
		{Method: http.MethodGet, Pattern: "/health/live", Serve: h.live, Permission: service.Open, Exempt: true},
		{Method: http.MethodGet, Pattern: "/health/ready", Serve: h.ready, Permission: service.Open, Exempt: true},
		{Method: http.MethodGet, Pattern: "/metrics", Serve: h.metrics, Permission: h.svc.Admin.Monitoring(), Exempt: true},
	}
}

func (h monitoring) health(r *api.Request) error {
	if err := r.Query.Done(); err != nil {
		return err
	}
	health, err := h.svc.Admin.Health(r.Context(), r.Caller())
	if health.Status == wire.NodeUnhealthy {
		return jsonbody.Send(r, http.StatusServiceUnavailable, health)
	}
	return respond(r, health, err)
}

func (h monitoring) live(r *api.Request) error {
	return jsonbody.Send(r, http.StatusOK, wire.Probe{Status: "alive"})
}

func (h monitoring) ready(r *api.Request) error {
	return respond(r, wire.Probe{Status: "ready"}, h.svc.Admin.Ready(r.Context()))
}

func (h monitoring) metrics(r *api.Request) error { return r.Delegate(h.prometheus) }
