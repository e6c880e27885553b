package api_test

import (
	"context"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/service"
)

func TestAdministrativeOperationsCheckTheirOwnPermission(t *testing.T) {
	t.Parallel()
	apitest.RefusedOnAnOpenRoute(t,
		service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
			return map[string]error{
				"Status":         apitest.ErrorOf(s.Admin.Status(ctx, c)),
				"Peers":          apitest.ErrorOf(s.Admin.Peers(ctx, c)),
				"Leader":         apitest.ErrorOf(s.Admin.Leader(c)),
				"Digest":         apitest.ErrorOf(s.Admin.Digest(ctx, c, nil)),
				"Join":           apitest.ErrorOf(s.Admin.Join(ctx, c, wire.JoinRequest{})),
				"JoinTo":         apitest.ErrorOf(s.Admin.JoinTo(ctx, c, []string{"a"})),
				"Bootstrap":      apitest.ErrorOf(s.Admin.Bootstrap(ctx, c, cluster.BootstrapRequest{})),
				"Leave":          s.Admin.Leave(ctx, c, "a"),
				"Transfer":       apitest.ErrorOf(s.Admin.Transfer(ctx, c, "")),
				"TakeSnapshot":   apitest.ErrorOf(s.Admin.TakeSnapshot(ctx, c)),
				"OwnHealth":      apitest.ErrorOf(s.Admin.OwnHealth(ctx, c)),
				"Health":         apitest.ErrorOf(s.Admin.Health(ctx, c)),
				"Raft":           apitest.ErrorOf(s.Admin.Raft(c)),
				"CollectGarbage": apitest.ErrorOf(s.Admin.CollectGarbage(ctx, c)),
				"Compact":        apitest.ErrorOf(s.Admin.Compact(ctx, c, wire.CompactRequest{})),
				"Configure":      apitest.ErrorOf(s.Admin.Configure(c, wire.ConfigRequest{})),
				"Sync":           apitest.ErrorOf(s.Admin.Sync(ctx, c)),
			}
		})
}
