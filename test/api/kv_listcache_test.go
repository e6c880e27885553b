package api_test

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// cacheUse is a view that notes whether it may use the cache of lists.
type cacheUse struct {
	service.StateView
	used *atomic.Bool
}

func (v cacheUse) UseListCache() {
	v.used.Store(true)
	v.StateView.UseListCache()
}

func consulFrontend(s *service.Service) api.Frontend { return v1.Frontend(s, v1.Config{}) }

func TestListsUseTheCacheAndExportsDoNot(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	var used atomic.Bool
	s := apitest.Start(t, apitest.Config{
		Service: service.Config{ACL: true}, Frontends: []apitest.Frontend{consulFrontend},
	}, &apitest.Node{
		Node: l,
		ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			v, info, err := l.View(ctx, o)
			return cacheUse{v, &used}, info, err
		},
	}, nil)
	secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	s.Put("/kv/a/1", "v", "X-Konsul-Token", secret).Want(200)
	for target, want := range map[string]bool{
		"/kv?prefix=a/": true, "/kv?values=true": true, "/v1/kv/a?recurse": true, "/v1/kv/a?keys": true,
		"/export": false,
	} {
		used.Store(false)
		s.Get(target, "Authorization", "Bearer "+secret).Want(200)
		require.Equal(t, want, used.Load(), target)
	}
}
