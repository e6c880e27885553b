package api_test

import (
	"context"
	"testing"

	"github.com/neogan74/konsul/api/service"
)

func TestOperationsOnKeysCheckTheirOwnPermission(t *testing.T) {
	refusedOnAnOpenRoute(t, service.Config{ACL: true}, func(ctx context.Context, s *service.Service, c *service.Caller) map[string]error {
		key, read := []byte("k"), service.ReadOptions{}
		_, open := s.KV.Open(ctx, c, read, key)
		_, openPrefix := s.KV.OpenPrefix(ctx, c, read, service.ListOptions{Prefix: key})
		_, _, deletePrefix := s.KV.DeletePrefix(ctx, c, key)
		return map[string]error{
			"Open":         open,
			"OpenPrefix":   openPrefix,
			"GetMany":      errorOf(s.KV.GetMany(ctx, c, read, [][]byte{key})),
			"List":         errorOf(s.KV.List(ctx, c, read, service.ListOptions{}, nil)),
			"History":      errorOf(s.KV.History(ctx, c, read, key, 1)),
			"Put":          errorOf(s.KV.Put(ctx, c, service.Put{Kind: service.OpSet, Key: key})),
			"Delete":       errorOf(s.KV.Delete(ctx, c, key, service.CAS{})),
			"DeletePrefix": deletePrefix,
			"Txn":          errorOf(s.KV.Txn(ctx, c, &service.Txn{Else: []*service.Op{{Kind: service.OpGet, Key: key}}})),
			"Rollback":     errorOf(s.KV.Rollback(ctx, c, service.RollbackOptions{To: 1})),
			"Watch":        errorOf(s.Watch(ctx, c, service.WatchOptions{Subject: service.WatchPrefix})),
		}
	})
}
