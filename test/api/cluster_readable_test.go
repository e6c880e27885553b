package api_test

import (
	"context"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

func TestAnEmptyNodeServesNoReads(t *testing.T) {
	frontendtest.EmptyNodeServesNoReads(t, 503, []string{
		"/kv/k?consistency=stale", "/kv/k?consistency=stale&index=1", "/services?consistency=stale",
		"/export?consistency=stale", "/snapshot?consistency=stale", "/watch?prefix=&from=0", "/cluster/digest",
		"/ui/", "/ui/keys", "/ui/services",
	}, frontendtest.Console)
}

func TestARemovedNodeEndsWatchesAndShowsItsMetrics(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		open, l := apitest.StartLocal(t)
		secret, _ := l.Token(t, `{"cluster":"read"}`, 0)
		watch := open.Watch("/watch?prefix=")
		l.SetUnreadable(raftstore.ErrRemoved)
		require.Contains(t, watch.Next().Data, `"code":"not_ready"`)

		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
		s.Get("/metrics", "X-Konsul-Token", secret).Want(200)
		s.Get("/metrics").Want(503, "not_ready")
		s.Get("/kv/k?consistency=stale", "X-Konsul-Token", secret).Want(503, "not_ready")
	})
}

// Clients retry no_leader, which is useless on a removed node.
func TestARemovedNodeDoesNotReportAMissingLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		_, l := apitest.StartLocal(t)
		secret, _ := l.Token(t, `{"cluster":"write"}`, 0)
		removed := &apitest.Node{
			Node: l,
			ViewFunc: func(context.Context, raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
				return nil, raftstore.ReadInfo{}, raftstore.ErrRemoved
			},
		}
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, removed, nil)
		s.Do(http.MethodPost, "/cluster/join", `{"node_id":"n4","address":"127.0.0.1:7000"}`, "X-Konsul-Token",
			secret).Want(503, "not_ready")
	})
}
