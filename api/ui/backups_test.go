package ui

import (
	"context"
	"io"
	"net/http"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/backups"
)

// leaderless is a node that has lost its leader.
type leaderless struct{ *apitest.Local }

func (leaderless) Leader() (id, addr string, known bool) { return "", "", false }

func (n leaderless) View(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
	if o.Consistency == raftstore.Linearizable {
		return nil, raftstore.ReadInfo{}, raftstore.ErrNoLeader
	}
	return n.Local.View(ctx, o)
}

func TestTheBackupsPageWithTokensAndWithoutALeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		dir, err := backup.New(t.TempDir())
		require.NoError(t, err)
		n := leaderless{apitest.NewLocal(t)}
		secret, _ := n.Token(t, `{"data":"write"}`, 0)
		s := apitest.Start(t, apitest.Config{
			Service:   service.Config{ACL: true, Backups: backups.Config{Dir: dir}},
			Frontends: []apitest.Frontend{func(s *service.Service) api.Frontend { return New(s).Frontend() }},
		}, n, nil)
		time.Sleep(time.Minute) // the node's tokens are outdated
		s.Do(http.MethodPost, "/backup", `{"path":"monday.snap","stale":true}`, "X-Konsul-Token", secret).Want(200)
		require.Equal(t, 401, s.Get("/ui/backups").Status)
		cookie := cookieFor(t, s, secret)
		require.Contains(t, string(s.Get("/ui/backups", "Cookie", cookie).Want(200).Body), "monday.snap")
		require.Contains(t, string(post(s, "/backups/take", "", "Cookie", cookie).Want(200).Body), "There is no leader")
	})
}

// countingStore is a destination that counts its listings.
type countingStore struct {
	backup.Store
	lists atomic.Int32
}

func (s *countingStore) String() string { return "s3://bucket" }

func (s *countingStore) List(context.Context, string) ([]backup.Info, error) {
	s.lists.Add(1)
	return nil, nil
}

func TestARestoreDoesNotListTheDestination(t *testing.T) {
	dir, err := backup.New(t.TempDir())
	require.NoError(t, err)
	store := new(countingStore)
	s, _, _ := serve(t, apitest.Config{
		Service: service.Config{
			Backups: backups.Config{Dir: dir, Schedule: &backup.Schedule{Store: store, Every: time.Hour}},
		},
	})
	s.Put("/kv/k", "old").Want(200)
	file := s.Post("/backup", "").Want(200).String("path")
	s.Put("/kv/k", "new").Want(200)
	post(s, "/backups/restore", "path="+url.QueryEscape(file)).Want(200)
	require.Equal(t, "old", s.Get("/kv/k").String("value"))
	require.Zero(t, store.lists.Load())
	require.Contains(t, string(s.Get("/ui/backups").Want(200).Body), "s3://bucket")
	require.NotZero(t, store.lists.Load())
}

func TestTheConfirmationOfARestoreDescribesTheBackup(t *testing.T) {
	dir, err := backup.New(t.TempDir())
	require.NoError(t, err)
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{
		Service:   service.Config{Backups: backups.Config{Dir: dir}},
		Frontends: []apitest.Frontend{func(s *service.Service) api.Frontend { return New(s).Frontend() }},
	}, l, &apitest.Cluster{StatusFunc: func() wire.Status { return wire.Status{ClusterID: l.ClusterID()} }})
	s.Put("/kv/a", "v").Want(200)
	s.Post("/backup", "").Want(200)
	s.Put("/kv/b", "v").Want(200)
	_, err = dir.Save(func(to io.Writer) (snapshot.Header, snapshot.Footer, error) {
		made := time.Now().Add(-73 * time.Hour).UnixNano()
		h := snapshot.Header{ClusterID: "staging", Index: 1, Keys: 437, CreatedAt: made}
		w, err := snapshot.NewWriter(to, h)
		require.NoError(t, err)
		footer, err := w.Close()
		return h, footer, err
	}, backup.Name{Path: "other.snap"})
	require.NoError(t, err)

	page := string(s.Get("/ui/backups").Want(200).Body)
	require.Contains(t, page, "</code> (keys: 2, service instances: 0)")
	require.Regexp(t, `\(keys: 1, service instances: 0\) was taken .* from this cluster`, page)
	require.Contains(t, page, "(keys: 437, service instances: 0) was taken 3 days ago from <strong>another cluster")
}

func TestTheProgressOfARestore(t *testing.T) {
	n := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{
		Frontends: []apitest.Frontend{func(s *service.Service) api.Frontend { return New(s).Frontend() }},
	}, n, nil)
	require.Empty(t, s.Get("/ui/backups/progress").Want(200).Body)
	for _, step := range []*command.Restore{
		{Step: command.Restore_BEGIN, Id: "r", Node: "other"},
		{Step: command.Restore_CHUNK, Id: "r", Data: []byte("x")},
		{Step: command.Restore_CHUNK, Id: "r", Seq: 1, Data: []byte("x")},
	} {
		_, err := n.Apply(t.Context(), raftstore.Own("test", step))
		require.NoError(t, err)
	}
	require.Equal(t, "copying to all nodes: 1 MiB", string(s.Get("/ui/backups/progress").Want(200).Body))
	require.JSONEq(t, `{"phase":"replicating","done_bytes":1048576}`, string(s.Get("/restore").Want(200).Body))
}
