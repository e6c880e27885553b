package api_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/backups"
	"github.com/neogan74/konsul/api/service/permission"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
)

func errorOf[T any](_ T, err error) error { return err }

// refusedOnAnOpenRoute calls operations without a token, on a route that checks no permission.
func refusedOnAnOpenRoute(t *testing.T, cfg service.Config, call func(context.Context, *service.Service, *service.Caller) map[string]error) {
	t.Helper()
	open := func(svc *service.Service) api.Surface {
		surface := native.Surface(svc, native.Config{})
		surface.Prefix = "/open"
		surface.Routes = []api.Route{{Method: http.MethodPost, Pattern: "/all", Permission: permission.Open, Serve: func(r *api.Request) error {
			for name, err := range call(r.Context(), svc, r.Caller()) {
				assert.ErrorContains(t, err, "the request has no token", name)
			}
			return r.Send(http.StatusOK, api.Text, nil)
		}}}
		return surface
	}
	s := apitest.Start(t, apitest.Config{Service: cfg, Surfaces: []apitest.Surface{open}}, apitest.NewLocal(t), someCluster())
	s.Post("/open/all", "").Want(200)
}

func TestOperationsOnTokensNeedATokenEvenWhileTokensAreOff(t *testing.T) {
	refusedOnAnOpenRoute(t, service.Config{}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
		return map[string]error{
			"Create":       errorOf(s.Tokens.Create(ctx, c, wire.TokenRequest{})),
			"Rotate":       errorOf(s.Tokens.Rotate(ctx, c, "a")),
			"Get":          errorOf(s.Tokens.Get(ctx, c, "a")),
			"List":         errorOf(s.Tokens.List(ctx, c)),
			"Delete":       s.Tokens.Delete(ctx, c, "a"),
			"Self":         errorOf(s.Tokens.Self(ctx, c)),
			"Check":        errorOf(s.Tokens.Check(ctx, c, wire.AccessCheck{})),
			"Policies":     errorOf(s.Tokens.Policies(ctx, c)),
			"Policy":       errorOf(s.Tokens.Policy(ctx, c, "a")),
			"SetPolicy":    errorOf(s.Tokens.SetPolicy(ctx, c, "a", wire.PolicyRequest{Rules: &wire.Rules{}})),
			"DeletePolicy": s.Tokens.DeletePolicy(ctx, c, "a"),
		}
	})
}

func TestAdministrativeOperationsCheckTheirOwnPermission(t *testing.T) {
	body := func(context.Context) io.Reader { return strings.NewReader("") }
	refusedOnAnOpenRoute(t, service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
		return map[string]error{
			"Status":         errorOf(s.Admin.Status(ctx, c)),
			"Peers":          errorOf(s.Admin.Peers(ctx, c)),
			"Leader":         errorOf(s.Admin.Leader(c)),
			"Digest":         errorOf(s.Admin.Digest(ctx, c, nil)),
			"Join":           errorOf(s.Admin.Join(ctx, c, wire.JoinRequest{})),
			"JoinTo":         errorOf(s.Admin.JoinTo(ctx, c, []string{"a"})),
			"Bootstrap":      errorOf(s.Admin.Bootstrap(ctx, c, cluster.BootstrapRequest{})),
			"Leave":          s.Admin.Leave(ctx, c, "a"),
			"Transfer":       errorOf(s.Admin.Transfer(ctx, c, "")),
			"TakeSnapshot":   errorOf(s.Admin.TakeSnapshot(ctx, c)),
			"Health":         errorOf(s.Admin.Health(ctx, c)),
			"Raft":           errorOf(s.Admin.Raft(c)),
			"CollectGarbage": errorOf(s.Admin.CollectGarbage(ctx, c)),
			"Compact":        errorOf(s.Admin.Compact(ctx, c, wire.CompactRequest{})),
			"Configure":      errorOf(s.Admin.Configure(c, wire.ConfigRequest{})),
			"Sync":           errorOf(s.Admin.Sync(ctx, c)),
			"SaveBackup":     errorOf(s.Backups.Save(ctx, c, wire.BackupRequest{})),
			"Backups":        errorOf(s.Backups.List(ctx, c)),
			"CopyBackup":     s.Backups.Copy(ctx, c, "a", io.Discard, nil),
			"StreamBackup":   s.Backups.Stream(ctx, c, io.Discard, backups.StreamOptions{}),
			"ClusterID":      errorOf(s.Backups.ClusterID(ctx, c)),
			"Restore":        errorOf(s.Backups.Restore(ctx, c, wire.RestoreRequest{})),
			"RestoreUpload":  errorOf(s.Backups.RestoreUpload(ctx, c, body, false)),
		}
	})
}
