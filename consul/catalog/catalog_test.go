package catalog_test

import (
	"context"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/consul/hostapi"
	"github.com/neogan74/konsul/internal/persistence/record"
	registrystate "github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/registry"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestOperationsCheckTheirOwnPermission(t *testing.T) {
	t.Parallel()
	web, check := &record.Service{Name: "web", Id: "web"}, &record.Check{Id: "c"}
	result := registry.CheckResult{Status: record.Status_PASSING}
	apitest.RefusedOnAnOpenRoute(t,
		service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
			r := catalog.NewServer(s)
			return map[string]error{
				"RegisterLocal":        r.RegisterLocal(ctx, c, web, false),
				"DeregisterLocal":      r.DeregisterLocal(ctx, c, "web"),
				"RegisterLocalCheck":   r.RegisterLocalCheck(ctx, c, "web", check),
				"DeregisterLocalCheck": r.DeregisterLocalCheck(ctx, c, "c"),
				"UpdateLocalCheck":     r.UpdateLocalCheck(ctx, c, "c", result),
				"MaintainLocal":        r.MaintainLocal(ctx, c, "web", registrystate.Maintenance{}),
				"MaintainNode":         r.MaintainNode(ctx, c, registrystate.Maintenance{}),
				"RegisterInCatalog": r.RegisterInCatalog(ctx, c,
					catalog.Registration{Node: &record.Node{Name: "n"}}),
				"DeregisterFromCatalog": r.DeregisterFromCatalog(ctx, c, "n", "", ""),
				"FireEvent":             r.FireEvent(ctx, c, &record.UserEvent{Name: "web"}),
				"RequireAgent":          r.RequireAgent(ctx, c, acl.Read),
				"RenewHost":             apitest.ErrorOf(r.RenewHost(ctx, c, "n", hostapi.HostRenewal{})),
				"ChangeHost":            r.ChangeHost(ctx, c, "n", catalog.HostChange{}),
				"LeaveHost":             r.LeaveHost(ctx, c, "n", hostapi.HostLeave{}),
			}
		})
}
