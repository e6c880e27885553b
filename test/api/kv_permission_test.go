package api_test

import (
	"context"
	"testing"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/kv"
	"github.com/neogan74/konsul/service/watches"
)

func TestOperationsOnKeysCheckTheirOwnPermission(t *testing.T) {
	t.Parallel()
	apitest.RefusedOnAnOpenRoute(t,
		service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
			key, read := []byte("k"), service.ReadOptions{}
			_, open := s.KV.Open(ctx, c, read, key)
			_, openPrefix := s.KV.OpenPrefix(ctx, c, read, kv.ListOptions{Prefix: key})
			_, deletePrefix := s.KV.DeletePrefix(ctx, c, key)
			return map[string]error{
				"Open":         open,
				"OpenPrefix":   openPrefix,
				"GetMany":      apitest.ErrorOf(s.KV.GetMany(ctx, c, read, [][]byte{key})),
				"List":         apitest.ErrorOf(s.KV.List(ctx, c, read, kv.ListOptions{}, nil)),
				"History":      apitest.ErrorOf(s.KV.History(ctx, c, read, key, 1)),
				"Log":          apitest.ErrorOf(s.KV.Log(ctx, c, read, kv.LogOptions{})),
				"Put":          apitest.ErrorOf(s.KV.Put(ctx, c, kv.Put{Kind: kv.OpSet, Key: key})),
				"Delete":       apitest.ErrorOf(s.KV.Delete(ctx, c, key, kv.CAS{})),
				"DeletePrefix": deletePrefix,
				"Txn":          apitest.ErrorOf(s.KV.Txn(ctx, c, &kv.Txn{Else: []*kv.Op{{Kind: kv.OpGet, Key: key}}})),
				"Diff": apitest.ErrorOf(s.KV.Diff(ctx, c, read,
					kv.DiffOptions{From: wire.Point{Index: 1}, Limit: 1}, nil)),
				"Apply": apitest.ErrorOf(s.KV.Apply(ctx, c,
					kv.ApplyOptions{Prefix: []byte("p/"), Items: map[string][]byte{"p/k": nil}}, nil)),
				"Rollback": apitest.ErrorOf(s.KV.Rollback(ctx, c, kv.RollbackOptions{To: wire.Point{Index: 1}})),
				"Undo":     apitest.ErrorOf(s.KV.Undo(ctx, c, kv.UndoOptions{Index: 2})),
				"Watch":    apitest.ErrorOf(s.Watches.Start(ctx, c, watches.Options{Subject: watches.Prefix})),
			}
		})
}
