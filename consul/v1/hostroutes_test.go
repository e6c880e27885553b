package v1_test

import (
	"testing"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/consul"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func hostRoutes(svc *service.Service) []api.Route { return consul.HostRoutes(svc, "dc1", "consul") }

func listHostRoutes(t *testing.T) []api.Route {
	t.Helper()
	return hostRoutes(service.New(service.Config{}, apitest.NewLocal(t), &apitest.Cluster{}))
}

var hostRouteCases = map[string]frontendtest.RouteCase{
	"PUT /hosts/{name}":          {"hosts", "write", "", `{}`},
	"POST /hosts/{name}/changes": {"hosts", "write", "", `{"id":"a","remove_check":"a"}`},
	"POST /hosts/{name}/leave":   {"hosts", "write", "", `{}`},
}

func TestEveryRouteForHostsNeedsItsToken(t *testing.T) {
	t.Parallel()
	frontendtest.EveryRouteNeedsItsToken(t, apitest.Config{Routes: hostRoutes}, listHostRoutes(t), hostRouteCases)
}

func TestEveryRouteForHostsNeedsItsTokenOnAFollower(t *testing.T) {
	testkit.Long(t)
	frontendtest.EveryRouteNeedsItsTokenOnAFollower(t, apitest.Config{Routes: hostRoutes}, hostRouteCases)
}

func TestTheReferenceHasExactlyTheRoutesForHosts(t *testing.T) {
	t.Parallel()
	frontendtest.ReferenceHasExactlyTheRoutes(t, listHostRoutes(t), frontendtest.ForHosts)
}

func TestTheReferenceHasExactlyThePermissionsForHosts(t *testing.T) {
	t.Parallel()
	frontendtest.ReferenceHasExactlyThePermissions(t, listHostRoutes(t), frontendtest.ForHosts)
}
