package api_test

import (
	"context"
	"io"
	"iter"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

func TestOperationsOnBackupsCheckTheirOwnPermission(t *testing.T) {
	t.Parallel()
	body := func(context.Context) iter.Seq2[io.Reader, error] { return func(func(io.Reader, error) bool) {} }
	apitest.RefusedOnAnOpenRoute(t,
		service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
			return map[string]error{
				"Save":            apitest.ErrorOf(s.Backups.Save(ctx, c, wire.BackupRequest{})),
				"List":            apitest.ErrorOf(s.Backups.List(ctx, c)),
				"Copy":            s.Backups.Copy(ctx, c, "a", io.Discard, nil),
				"Stream":          s.Backups.Stream(ctx, c, io.Discard, backups.StreamOptions{}),
				"ClusterID":       apitest.ErrorOf(s.Backups.ClusterID(ctx, c)),
				"Restore":         apitest.ErrorOf(s.Backups.Restore(ctx, c, wire.RestoreRequest{})),
				"RestoreProgress": apitest.ErrorOf(s.Backups.RestoreProgress(c)),
				"RestoreUpload":   apitest.ErrorOf(s.Backups.RestoreUpload(ctx, c, body, backups.RestoreOptions{})),
			}
		})
}
