package api_test

import (
	"context"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

func TestAnEmptyNodeServesNoReads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := clustertest.New(t, clustertest.Options{}).Nodes[0]
		n.Start()
		dir, err := backup.New(t.TempDir())
		require.NoError(t, err)
		for _, tokens := range []bool{false, true} {
			surfaces := []apitest.Surface{
				apitest.V1,
				func(s *service.Service) api.Surface { return ui.New(s).Surface() },
			}
			s := apitest.Serve(t, apitest.New(apitest.Config{Service: service.Config{ACL: tokens, Backups: backups.Config{Dir: dir}}, Surfaces: surfaces}, service.NodeOf(n.Store), n.Manager))
			for _, target := range []string{
				"/kv/k?consistency=stale", "/kv/k?consistency=stale&index=1", "/services?consistency=stale",
				"/export?consistency=stale", "/snapshot?consistency=stale", "/watch?prefix=&from=0", "/cluster/digest",
				"/v1/kv/?recurse&stale", "/v1/health/service/web?stale", "/ui/", "/ui/keys", "/ui/services",
			} {
				want := 503
				if strings.HasPrefix(target, "/v1/") {
					want = 500 // clients of Consul retry only this status
				}
				require.Equal(t, want, s.Get(target).Status, "%s, tokens: %v", target, tokens)
				require.Equal(t, want, s.Get(target, "X-Konsul-Token", "secret").Status, "%s, tokens: %v", target, tokens)
			}
			s.Do(http.MethodPost, "/backup", `{"stale":true}`).Want(503, "not_ready")
		}
	})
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
		removed := &apitest.Node{Node: l, ViewFunc: func(context.Context, raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			return nil, raftstore.ReadInfo{}, raftstore.ErrRemoved
		}}
		s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, removed, nil)
		s.Do(http.MethodPost, "/cluster/join", `{"node_id":"n4","address":"127.0.0.1:7000"}`, "X-Konsul-Token", secret).Want(503, "not_ready")
	})
}
