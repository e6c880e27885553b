package v1

import (
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/repository"
	"github.com/neogan74/konsul/service/permission"
)

// notOffered has advice for the endpoints of Consul that Konsul lacks. A path also stands for those
// below it, and the first match counts. A host agent forwards these requests, so the advice must
// suit its callers, too.
var notOffered = []struct{ paths, advice string }{
	{"acl/policy acl/policies acl/templated-policy acl/templated-policies", "use `konsul acl policy`"},
	{"acl/role acl/roles", "give a token several policies with `konsul acl token create`"},
	{
		"acl/login acl/logout acl/oidc acl/auth-method acl/auth-methods acl/binding-rule acl/binding-rules",
		"use `konsul acl login-rule` and POST /acl/login",
	},
	{
		"acl/replication operator/area peering peerings exported-services imported-services",
		"a cluster has one datacenter and no peers; " +
			"copy data between clusters with `konsul export` and `konsul import`",
	},
	{"acl", "use `konsul acl token`"},
	{"internal/acl", "use `konsul acl check`"},
	{"agent/token", "write the token to the file of `konsul host-agent --token-file` or `--default-token-file`"},
	{"agent/join", "add a server with `konsul cluster join`, and a host with `konsul host-agent --servers`"},
	{"agent/leave", "only a host agent has it; remove a server with `konsul cluster leave`"},
	{
		"agent/force-leave",
		"remove a server with `konsul cluster leave`, and a stopped host with PUT /v1/catalog/deregister",
	},
	{"agent/reload", "only `konsul host-agent` has it and reads definition files; send a server SIGHUP"},
	{"agent/monitor", "read the log of the process; `konsul cluster log-level` sets the level on servers"},
	{"agent/version", "use `konsul version`, or GET /v1/agent/self"},
	{"agent/host agent/metrics/stream", "use `konsul debug`, or GET /v1/agent/metrics"},
	{"operator/autopilot", "`konsul cluster status` shows the servers, and `konsul cluster leave` removes a dead one"},
	{"operator/keyring", "there is no gossip; `konsul keygen` creates the secret of a cluster"},
	{"operator/usage operator/utilization", "use `konsul service list`, or GET /metrics"},
	{
		"query",
		"there are no prepared queries; " +
			"use `konsul service get`, or GET /v1/health/service/NAME?passing with tag or filter",
	},
	{"coordinate", "there are no network coordinates; near=_agent sorts the instances of the caller's node first"},
	{
		"connect config discovery-chain agent/connect " +
			"catalog/connect catalog/gateway-services health/connect health/ingress",
		"there is no service mesh; find instances with `konsul service get`, or GET /v1/health/service/NAME",
	},
	{
		"namespace namespaces partition partitions operator/segment",
		"there are no namespaces, partitions or segments; separate teams with `konsul acl policy`",
	},
	{"operator", "see `konsul cluster --help`"},
	{"internal", "Konsul's console is at /ui"},
}

// unknownEndpoint responds to the paths without a route. It reads no state, so it needs no token.
var unknownEndpoint = api.Route{Pattern: "not found", Permission: permission.Open, Exempt: true, Serve: refuseEndpoint}

func refuseEndpoint(r *api.Request) error {
	requested := r.HTTP().URL.Path + "/"
	for _, group := range notOffered {
		for path := range strings.FieldsSeq(group.paths) {
			if strings.HasPrefix(requested, "/v1/"+path+"/") {
				return notFound("This endpoint of Consul is not offered: %s", group.advice)
			}
		}
	}
	return notFound("no such endpoint: " + repository.URL + "docs/consul.md lists those below /v1")
}
