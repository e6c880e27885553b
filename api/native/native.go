// Package native is Konsul's own HTTP API. Its handlers decode a request, call package service, and
// encode the result. docs/http-api.md is the contract.
//
// This package is not meant for other modules: its API may change in any release.
package native

import (
	"net/http"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/native/document"
	"github.com/neogan74/konsul/service"
)

// Config configures the frontend. Zero values mean the defaults.
type Config struct {
	// Keepalive is the pause after which a watch sends a comment. Default 2 s.
	Keepalive time.Duration
	// DNS answers POST /dns-query; nil = the route responds with 404.
	DNS Resolver
	// Registerer gets the metrics of this package. GET /metrics has those of Gatherer.
	Registerer prometheus.Registerer
	Gatherer   prometheus.Gatherer
}

func (c Config) withDefaults() Config {
	if c.Registerer == nil || c.Gatherer == nil {
		reg := prometheus.NewRegistry()
		c.Registerer = reg
		c.Gatherer = reg
	}
	return c
}

// Frontend returns the API for api.New.
func Frontend(svc *service.Service, cfg Config) api.Frontend {
	cfg = cfg.withDefaults()
	routes := slices.Concat(
		kvHandlers{svc.KV}.routes(),
		newWatches(svc, cfg.Keepalive).routes(),
		document.Routes(svc, readWithoutWait),
		serviceHandlers{svc.Registry}.routes(),
		checkHandlers{svc}.routes(),
		sessionHandlers{svc}.routes(),
		tokenHandlers{svc.Tokens}.routes(),
		backupHandlers{svc.Backups}.routes(),
		engineHandlers{svc.Admin}.routes(),
		diagnosisHandlers{svc.Admin}.routes(),
		memberHandlers{svc.Admin}.routes(),
		cfg.DNS.routes(svc.Tokens),
		newMonitoring(svc, cfg).routes(),
	)
	frontend := EmptyFrontend()
	frontend.Routes = append(routes, openAPIRoutes()...)
	frontend.StrictQuery = true
	return frontend
}

// EmptyFrontend returns a frontend without routes, whose tokens and errors have the form of this
// API.
func EmptyFrontend() api.Frontend {
	return api.Frontend{Error: sendError, Secret: secretOf, Stale: wantsStale}
}

func secretOf(r *http.Request) string { return api.HeaderSecret(r.Header) }

func wantsStale(r *api.Request) bool { return r.Query.Peek("consistency") == "stale" }
