package migrate

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"time"
)

// surveyTimeout bounds all requests for the things that are not copied.
const surveyTimeout = 30 * time.Second

// configKinds are the kinds of Consul's config entries. Consul has no request that lists all kinds.
// Intentions have their own list.
var configKinds = []string{
	"api-gateway", "control-plane-request-limit", "exported-services", "file-system-certificate", "http-route",
	"ingress-gateway", "inline-certificate", "jwt-provider", "mesh", "proxy-defaults", "sameness-group",
	"service-defaults", "service-resolver", "service-router", "service-splitter", "tcp-route", "terminating-gateway",
}

// notOffered are parts of the errors for a feature that is off, or that is newer than the Consul.
var notOffered = []string{"must be enabled", "invalid config entry kind"}

// unsupportedChecks are Consul's types of checks that Konsul does not run.
var unsupportedChecks = []string{"alias", "docker", "h2ping", "os_service", "udp"}

// listed has the fields that name an element of one of Consul's lists. It has no ID, because that
// of a session or a prepared query gives access to it.
type listed struct {
	Name, Node                  string
	SourceName, DestinationName string
	Service                     struct{ Service string }
}

// survey reports the things that Consul has and that the copy does not read otherwise.
func (c *copier) survey(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, surveyTimeout)
	defer cancel()
	if c.origin.hasACL && !c.o.WithACL {
		c.report.leave("ACLs", "all tokens, roles and policies (--with-acl copies them)")
	}
	c.surveyDatacenters(ctx)
	c.surveyList(ctx, "prepared queries", "/v1/query", func(l listed) string {
		return cmp.Or(l.Name, "unnamed for service "+l.Service.Service)
	})
	c.surveyList(ctx, "sessions", "/v1/session/list", func(l listed) string {
		return cmp.Or(l.Name, "unnamed") + " on " + l.Node
	})
	c.surveyList(ctx, "intentions", "/v1/connect/intentions", func(l listed) string {
		return l.SourceName + " to " + l.DestinationName
	})
	for _, kind := range configKinds {
		c.surveyList(ctx, "config entries", "/v1/config/"+kind, func(l listed) string {
			return strings.TrimSuffix(kind+"/"+l.Name, "/")
		})
	}
	c.surveyList(ctx, "peerings", "/v1/peerings", func(l listed) string { return l.Name })
	for _, kind := range []string{"namespaces", "partitions"} {
		c.surveyList(ctx, kind, "/v1/"+kind, func(l listed) string { return except(l.Name, "default") })
	}
}

func (c *copier) surveyDatacenters(ctx context.Context) {
	const path = "/v1/catalog/datacenters"
	own := c.origin.datacenter
	c.surveyList(ctx, "other datacenters", path, func(name string) string {
		own = cmp.Or(own, name) // the nearest is the first
		return except(name, own)
	})
	var here []string
	switch err := c.o.Catalog.probe().getJSON(ctx, path, &here); {
	case err != nil:
		c.report.Unknown.add("name of the datacenter", err.Error())
	case own != "" && !slices.Contains(here, own):
		c.report.leave("name of the datacenter",
			fmt.Sprintf("%s (set Konsul's option datacenter, which is %s)", own, strings.Join(here, "")))
	}
}

// surveyChecks reports the checks that can change the health of an instance when its host moves.
func (c *copier) surveyChecks(in *instance) {
	id := in.Service.text("ID")
	inMaintenance := false
	for _, check := range in.Checks {
		kind := check.text("Type")
		if check.text("ServiceID") == id && slices.Contains(unsupportedChecks, kind) {
			c.report.leave("checks that no host agent can run", kind+" check of "+id+" on "+in.Node.text("Node"))
		}
		checkID := check.text("CheckID")
		if checkID == "_node_maintenance" || checkID == "_service_maintenance:"+id {
			inMaintenance = true
		}
	}
	if inMaintenance {
		c.report.leave("maintenance that ends if its host moves without `konsul host-agent import`",
			id+" on "+in.Node.text("Node"))
	}
}

// surveyList reports the elements of a list, except those whose name is "". It does not retry,
// because Consul responds with 500 for a feature that is off.
func (c *copier) surveyList[T any](ctx context.Context, kind, path string, nameOf func(T) string) {
	probe := c.from.probe()
	err := probe.once(ctx, http.MethodGet, path, "", nil, func(in io.Reader) error {
		return eachElement(in, func(element *T) error {
			if name := nameOf(*element); name != "" {
				c.report.leave(kind, name)
			}
			return nil
		})
	})
	isInError := func(part string) bool { return strings.Contains(err.Error(), part) }
	isReported := slices.ContainsFunc(c.report.Unknown.Keys, func(k Key) bool { return k.Key == kind })
	switch {
	case isReported:
	case probe.filtered:
		c.report.Unknown.add(kind, "the token may not read all of them")
	case err != nil && probe.status != http.StatusNotFound && !slices.ContainsFunc(notOffered, isInError):
		c.report.Unknown.add(kind, err.Error())
	}
}

// except returns name, or "" if it is the one that is copied.
func except(name, copied string) string {
	if name == copied {
		return ""
	}
	return name
}
