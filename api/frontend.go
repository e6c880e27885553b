package api

import (
	"context"
	"net/http"
	"strings"

	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// Frontend is one API on the server's address. It decodes requests, calls package service, and
// encodes responses and errors.
type Frontend struct {
	// Prefix begins its paths, for example "/v1". The frontend with the prefix "" gets all other
	// paths.
	Prefix string
	Routes []Route
	// Fallback, if not nil, serves every path without a route, with any method. Its Pattern is its
	// name in the metrics.
	Fallback *Route
	// StrictQuery fills Request.Query, and refuses a malformed query.
	StrictQuery bool
	// LoosePaths ignores doubled slashes before the parameters of a path, and a missing slash
	// before the empty key.
	LoosePaths bool
	// Error appends the response for an error to r.Out, which is empty.
	Error func(r *Request, f Failure) (status int, contentType ContentType)
	// Secret returns the secret of a request's token; "" = none. It may be nil.
	Secret func(r *http.Request) string
	// SignIn returns the sealed sign-in of a request; "" = none. Only the console sets it.
	SignIn func(r *http.Request) string
	// Stale reports whether a request accepts this node's state, however old it is; nil = never.
	Stale func(r *Request) bool
}

// Route is one endpoint of a Frontend.
type Route struct {
	Method string
	// Pattern is the path after the prefix, with parameters such as {name}. Below a prefix, a
	// parameter at the end is the complete rest of the path, slashes included. The key of
	// KeyPattern is in Request.Key.
	Pattern string
	Serve   func(r *Request) error
	// Permission is checked before Serve runs. A route without one panics at the start.
	Permission permission.Permission
	// Denied, if not nil, runs instead of Serve for a caller without the permission. It reads no
	// state, and responds or returns the refusal. The audit log has the request as refused.
	Denied func(r *Request, refusal error) error

	// CheckToken, if not nil, runs for a request that is not admitted. Its error replaces the 429.
	CheckToken func(context.Context, *service.Caller) error
	// ReadOnly marks a PUT, POST or DELETE that changes nothing, except through Operations.
	ReadOnly bool
	// TakesMessage marks a route that writes keys. Its parameter message becomes the caller's
	// Message. It needs a frontend with StrictQuery.
	TakesMessage bool
	// Downloads marks a GET that sends a backup or an export, and so has a line in the audit log.
	Downloads bool
	// Backup marks a route that makes a backup. The node logs each of its errors, also a refusal,
	// because the caller is often a script that ignores the response.
	Backup bool
	// Local marks a route that works on this node's files, and needs no leader.
	Local bool
	// Exempt frees a route from the limits, so that health and metrics work on an overloaded node.
	Exempt bool
	// Separate marks a route that a host agent calls for itself. Its requests have their own rate
	// and share. Otherwise the programs on the host could use these up, because they have the same
	// address and maybe the same token. It has no effect on a request that an agent forwards.
	Separate bool
	// NoHead marks a GET that does not serve HEAD, because it streams.
	NoHead bool
}

// KeyPattern is the pattern of the routes for one key. The key is the rest of the path, and may be
// empty.
const KeyPattern = "/kv/{key}"

// HeaderSecret returns the secret in the header X-Konsul-Token or Authorization; "" = none.
func HeaderSecret(h http.Header) string {
	if v := h["X-Konsul-Token"]; len(v) > 0 && v[0] != "" {
		return v[0]
	}
	if scheme, secret, _ := strings.Cut(h.Get("Authorization"), " "); strings.EqualFold(scheme, "Bearer") {
		return strings.TrimSpace(secret)
	}
	return ""
}
