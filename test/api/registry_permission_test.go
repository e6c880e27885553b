package api_test

import (
	"context"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/registry"
)

func TestOperationsOnTheRegistryCheckTheirOwnPermission(t *testing.T) {
	t.Parallel()
	web, check := &record.Service{Name: "web", Id: "web"}, &record.Check{Id: "c"}
	result, o, all := registry.CheckResult{Status: record.Status_PASSING}, service.ReadOptions{}, registry.Selection{}
	apitest.RefusedOnAnOpenRoute(t,
		service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
			r := s.Registry
			_, _, deregister := r.Deregister(ctx, c, "web", "")
			_, _, create := s.Sessions.Create(ctx, c, registry.SessionSpec{})
			return map[string]error{
				"Register":            apitest.ErrorOf(r.Register(ctx, c, web)),
				"Heartbeat":           apitest.ErrorOf(r.Heartbeat(ctx, c, "web", "web")),
				"Deregister":          deregister,
				"InstancesQuery":      apitest.ErrorOf(r.Query(ctx, c, registry.InstancesQuery("web", o))),
				"ListQuery":           apitest.ErrorOf(r.Query(ctx, c, registry.ListQuery(o, all, false))),
				"ListQuery of names":  apitest.ErrorOf(r.Query(ctx, c, registry.ListQuery(o, all, true))),
				"RegisterNodeCheck":   apitest.ErrorOf(r.RegisterNodeCheck(ctx, c, check)),
				"DeregisterNodeCheck": apitest.ErrorOf(r.DeregisterNodeCheck(ctx, c, "n", "c")),
				"UpdateCheck": r.UpdateCheck(ctx, c,
					registry.CheckRef{Service: "web", Instance: "web", ID: "c"}, result),
				"Maintain":         r.Maintain(ctx, c, "web", "web", registrystate.Maintenance{}),
				"Sessions.Create":  create,
				"Sessions.Renew":   apitest.ErrorOf(s.Sessions.Renew(ctx, c, "a")),
				"Sessions.Destroy": apitest.ErrorOf(s.Sessions.Destroy(ctx, c, "a")),
			}
		})
}
