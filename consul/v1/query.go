package v1

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/api"
)

// Consul ignores unknown parameters, and programs rely on that. This file refuses only the queries
// of which a part would be dropped that restricts the request.

// selectors restrict a list or a write, and writeConditions only a write. The last ones of each are
// those of the native API.
var (
	selectors       = strings.Fields("filter node-meta tag passing healthy meta")
	writeConditions = strings.Fields("cas acquire release separator prefix dry_run")
)

// singleValued are the parameters that restrict a request, and of which only one value counts.
var singleValued = strings.Fields(`cas acquire release recurse filter passing stale max_stale enable
	dc datacenter ns partition peer sameness-group sg segment node service name id address`)

const (
	ofNodes     = "filter node-meta"
	ofInstances = "filter node-meta tag passing"
)

// evaluated has the selectors and conditions that each endpoint takes. A write that is missing here
// takes none. A read that is missing returns no list, so there is nothing to select.
var evaluated = map[api.Endpoint]string{
	{Method: http.MethodPut, Pattern: api.KeyPattern}:        "cas acquire release",
	{Method: http.MethodDelete, Pattern: api.KeyPattern}:     "cas",
	{Method: http.MethodPut, Pattern: "/event/fire/{event}"}: "tag",

	// python-consul sends the node's metadata in the query, where it restricts nothing.
	{Method: http.MethodPut, Pattern: "/catalog/register"}: "node-meta",

	// These cannot mean keys, and programs use the same options for all their reads.
	get(api.KeyPattern): "node-meta tag passing",

	get("/agent/members"):                    "filter",
	get("/agent/services"):                   "filter",
	get("/agent/checks"):                     "filter",
	get("/agent/health/service/name/{name}"): "",
	get("/catalog/nodes"):                    ofNodes,
	get("/catalog/node/{node}"):              ofNodes,
	get("/catalog/node-services/{node}"):     ofNodes,
	get("/health/node/{node}"):               ofNodes,
	get("/health/state/{state}"):             ofNodes,
	get("/catalog/services"):                 ofInstances,
	get("/catalog/service/{name}"):           ofInstances,
	get("/health/checks/{name}"):             ofInstances,
	get("/health/service/{name}"):            ofInstances,
	get("/session/node/{node}"):              "",
	get("/session/list"):                     "",
	get("/event/list"):                       "",
}

func get(pattern string) api.Endpoint { return api.Endpoint{Method: http.MethodGet, Pattern: pattern} }

// parseQuery returns the parameters of a request to an endpoint.
func parseQuery(e api.Endpoint, raw string) (url.Values, error) {
	if raw == "" {
		return nil, nil
	}
	query, err := url.ParseQuery(raw)
	if err != nil {
		return nil, refuse("Invalid query: %v; separate parameters with &, and write ; as %%3B and %% as %%25", err)
	}
	for _, name := range slices.Sorted(maps.Keys(query)) {
		values := query[name]
		differ := slices.ContainsFunc(values, func(v string) bool { return v != values[0] })
		if differ && (slices.Contains(singleValued, name) || (name == "tag" && e.Method != http.MethodGet)) {
			return nil, refuse("Invalid query parameter: %q has several values; send one", name)
		}
		if isDropped(e, name, values) {
			return nil, refuse("Invalid query parameter: %q - this endpoint does not evaluate it; omit it", name)
		}
	}
	return query, nil
}

// isDropped reports whether a parameter restricts a request to an endpoint that does not take it.
func isDropped(e api.Endpoint, name string, values []string) bool {
	taken, listed := evaluated[e]
	isWrite := e.Method != http.MethodGet
	switch meant := strings.ToLower(name); {
	case !isWrite && !listed, slices.Contains(strings.Fields(taken), name):
		return false
	case meant == "passing", meant == "healthy":
		return slices.ContainsFunc(values, isOn)
	case slices.Contains(selectors, meant): // clients send empty ones for none
		return strings.Join(values, "") != ""
	default:
		return isWrite && slices.Contains(writeConditions, meant)
	}
}

// isOn reports whether the value of a flag is anything but a spelling of false.
func isOn(value string) bool {
	on, err := strconv.ParseBool(value)
	return on || err != nil
}

// enabled reports whether a query has a flag. Consul tests only the presence of most flags, so that
// recurse=false deletes a whole tree.
func enabled(query url.Values, name string) bool { return query.Has(name) && isOn(query.Get(name)) }
