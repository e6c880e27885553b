package api_test

import (
	"context"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/catalog"
)

func TestOperationsOnTheRegistryCheckTheirOwnPermission(t *testing.T) {
	t.Parallel()
	web, check := &record.Service{Name: "web", Id: "web"}, &record.Check{Id: "c"}
	result, o, all := catalog.CheckResult{Status: record.Status_PASSING}, service.ReadOptions{}, catalog.Selection{}
	apitest.RefusedOnAnOpenRoute(t, service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
		r := s.Registry
		_, _, deregister := r.Deregister(ctx, c, "web", "")
		_, _, create := s.Sessions.Create(ctx, c, catalog.SessionSpec{})
		return map[string]error{
			"Register":              apitest.ErrorOf(r.Register(ctx, c, web)),
			"Heartbeat":             apitest.ErrorOf(r.Heartbeat(ctx, c, "web", "web")),
			"Deregister":            deregister,
			"InstancesQuery":        apitest.ErrorOf(r.Query(ctx, c, catalog.InstancesQuery("web", o))),
			"ListQuery":             apitest.ErrorOf(r.Query(ctx, c, catalog.ListQuery(o, all, false))),
			"ListQuery of names":    apitest.ErrorOf(r.Query(ctx, c, catalog.ListQuery(o, all, true))),
			"RegisterNodeCheck":     apitest.ErrorOf(r.RegisterNodeCheck(ctx, c, check)),
			"DeregisterNodeCheck":   apitest.ErrorOf(r.DeregisterNodeCheck(ctx, c, "n", "c")),
			"UpdateCheck":           r.UpdateCheck(ctx, c, catalog.CheckRef{Service: "web", Instance: "web", ID: "c"}, result),
			"RegisterLocal":         r.RegisterLocal(ctx, c, web, false),
			"DeregisterLocal":       r.DeregisterLocal(ctx, c, "web"),
			"RegisterLocalCheck":    r.RegisterLocalCheck(ctx, c, "web", check),
			"DeregisterLocalCheck":  r.DeregisterLocalCheck(ctx, c, "c"),
			"UpdateLocalCheck":      r.UpdateLocalCheck(ctx, c, "c", result),
			"Maintain":              r.Maintain(ctx, c, "web", "web", registry.Maintenance{}),
			"MaintainLocal":         r.MaintainLocal(ctx, c, "web", registry.Maintenance{}),
			"MaintainNode":          r.MaintainNode(ctx, c, registry.Maintenance{}),
			"RegisterInCatalog":     r.RegisterInCatalog(ctx, c, catalog.Registration{Node: &record.Node{Name: "n"}}),
			"DeregisterFromCatalog": r.DeregisterFromCatalog(ctx, c, "n", "", ""),
			"FireEvent":             r.FireEvent(ctx, c, &record.UserEvent{Name: "web"}),
			"Sessions.Create":       create,
			"Sessions.Renew":        apitest.ErrorOf(s.Sessions.Renew(ctx, c, "a")),
			"Sessions.Destroy":      apitest.ErrorOf(s.Sessions.Destroy(ctx, c, "a")),
		}
	})
}
