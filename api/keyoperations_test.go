package api_test

import (
	"context"
	"testing"

	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/kv"
	"github.com/neogan74/konsul/api/service/watches"
)

func TestOperationsOnKeysCheckTheirOwnPermission(t *testing.T) {
	refusedOnAnOpenRoute(t, service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
		key, read := []byte("k"), service.ReadOptions{}
		_, open := s.KV.Open(ctx, c, read, key)
		_, openPrefix := s.KV.OpenPrefix(ctx, c, read, kv.ListOptions{Prefix: key})
		_, _, deletePrefix := s.KV.DeletePrefix(ctx, c, key)
		return map[string]error{
			"Open":         open,
			"OpenPrefix":   openPrefix,
			"GetMany":      errorOf(s.KV.GetMany(ctx, c, read, [][]byte{key})),
			"List":         errorOf(s.KV.List(ctx, c, read, kv.ListOptions{}, nil)),
			"History":      errorOf(s.KV.History(ctx, c, read, key, 1)),
			"Put":          errorOf(s.KV.Put(ctx, c, kv.Put{Kind: kv.OpSet, Key: key})),
			"Delete":       errorOf(s.KV.Delete(ctx, c, key, kv.CAS{})),
			"DeletePrefix": deletePrefix,
			"Txn":          errorOf(s.KV.Txn(ctx, c, &kv.Txn{Else: []*kv.Op{{Kind: kv.OpGet, Key: key}}})),
			"Rollback":     errorOf(s.KV.Rollback(ctx, c, kv.RollbackOptions{To: 1})),
			"Watch":        errorOf(s.Watches.Start(ctx, c, watches.Options{Subject: watches.Prefix})),
		}
	})
}
