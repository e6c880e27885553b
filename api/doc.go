// Package api is the HTTP server of a node. It finds the route of a request, admits it within the
// limits, authorizes it with package service, and records it in the metrics and the audit log.
//
// The routes belong to frontends, such as api/native, api/ui and consul/v1. See
// service/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package api
