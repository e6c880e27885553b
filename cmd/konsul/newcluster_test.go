package main

import (
	"bytes"
	"context"
	"fmt"
	"iter"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/servertest"
)

// These tests run programs while their cluster is replaced, restored or without a majority.

// movingAddress is an address that leads to one node, and later to another.
type movingAddress struct {
	*httptest.Server
	node   atomic.Pointer[servertest.Server]
	client *client.Client
}

func newMovingAddress(t *testing.T, node *servertest.Server) *movingAddress {
	t.Helper()
	a := &movingAddress{}
	a.node.Store(node)
	a.Server = httptest.NewServer(&httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.SetURL(&url.URL{Scheme: "http", Host: a.node.Load().Addr()}) },
		Transport: &http.Transport{DisableKeepAlives: true},
		ErrorLog:  hclog.NewNullLogger().StandardLogger(nil),
	})
	t.Cleanup(a.Close)
	var err error
	a.client, err = client.New(client.Config{Addresses: []string{a.URL}})
	require.NoError(t, err)
	return a
}

func (a *movingAddress) moveTo(node *servertest.Server) { a.node.Swap(node).Stop() }

// filledNode returns a new cluster with two keys and an instance, followed by some other writes.
func filledNode(t *testing.T, value string, others int) *servertest.Server {
	t.Helper()
	node := servertest.New(t)
	_, err := node.Client().Register(t.Context(), client.Service{Name: "web", ID: "web-0", Address: value})
	require.NoError(t, err)
	for key := range strings.FieldsSeq("db/host db/password" + strings.Repeat(" other", others)) {
		_, err = node.Client().Put(t.Context(), key, []byte(value))
		require.NoError(t, err)
	}
	return node
}

// stepper returns a function that returns the next result of an iterator.
func stepper[T any](t *testing.T, all iter.Seq2[T, error]) func() T {
	t.Helper()
	next, stop := iter.Pull2(all)
	t.Cleanup(stop)
	return func() T {
		value, err, _ := next()
		require.NoError(t, err)
		return value
	}
}

func TestWatchesNoticeANewCluster(t *testing.T) {
	t.Parallel()
	for name, others := range map[string]int{"with a lower index": 0, "with a higher index": 40} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			ctx := testkit.Context(t)
			second := filledNode(t, "new", others)
			address := newMovingAddress(t, filledNode(t, "old", 20))
			c := address.client
			key := stepper(t, c.WatchKey(ctx, "db/host"))
			prefix := stepper(t, c.WatchPrefix(ctx, "db/"))
			service := stepper(t, c.WatchService(ctx, "web"))
			states := func() string {
				return fmt.Sprintf("%s %s %s", key().Value, prefix().Entries["db/host"].Value, service()[0].Address)
			}
			require.Equal(t, "old old old", states())

			page, stop := iter.Pull2(c.Keys(ctx, client.ListOptions{PageSize: 1}))
			defer stop()
			page()
			commands := []func(){
				watchCommand(ctx, t, address, "--key=db/host"), watchCommand(ctx, t, address, "--from=1"),
			}

			lock, err := c.Lock(ctx, "lock", client.LockOptions{TTL: time.Hour})
			require.NoError(t, err)
			defer lock.Unlock(ctx)

			address.moveTo(second)
			require.Equal(t, "new new new", states())
			testkit.Until(t, "the loss of the lock", func() bool { return lock.Err() != nil })
			require.ErrorContains(t, lock.Err(), "cluster was replaced")
			_, err, _ = page()
			require.ErrorIs(t, err, client.ErrReset)
			for _, requireReset := range commands {
				requireReset()
			}
		})
	}
}

// watchCommand starts `konsul kv watch`, and waits for its first value.
func watchCommand(ctx context.Context, t *testing.T, address *movingAddress, flag string) (requireReset func()) {
	t.Helper()
	out := &testkit.Log{}
	ended := make(chan int, 1)
	go func() {
		ended <- run(ctx, []string{"kv", "watch", flag, "--http-addr=" + address.URL},
			program{stdout: out, stderr: out}, func() {})
	}()
	testkit.Until(t, "the first value", func() bool { return strings.Contains(out.String(), "db/host  old") })
	return func() {
		require.Equal(t, exitFailed, <-ended, out)
		require.Contains(t, out.String(), "another cluster")
	}
}

func TestKeepAliveReplacesTheAddressOfAnEarlierProcess(t *testing.T) {
	t.Parallel()
	ctx := testkit.Context(t)
	second := filledNode(t, "imported", 0)
	address := newMovingAddress(t, filledNode(t, "saved", 0))
	c := address.client
	var backup bytes.Buffer
	err := c.Backups().Download(ctx, &backup, client.BackupOptions{})
	require.NoError(t, err)
	kept, err := c.KeepAlive(ctx, client.Service{Name: "web", ID: "web-0", Address: "running", TTL: time.Second},
		client.KeepAliveOptions{})
	require.NoError(t, err)
	defer kept.Close(ctx)
	isFound := func() bool {
		all, _ := c.Service(ctx, "web")
		return len(all) == 1 && all[0].Address == "running"
	}

	_, err = c.Backups().RestoreFrom(ctx, &backup, client.RestoreOptions{})
	require.NoError(t, err)
	testkit.Until(t, "the address after the restore", isFound)
	address.moveTo(second)
	testkit.Until(t, "the address in the new cluster", isFound)
}

func TestReplicasWithoutAnIDAreAllFound(t *testing.T) {
	t.Parallel()
	ctx := testkit.Context(t)
	c := servertest.New(t).Client()
	for _, address := range []string{"10.0.0.7", "::1"} {
		replica := client.Service{Name: "web", Address: address, Port: 80, TTL: time.Hour}
		kept, err := c.KeepAlive(ctx, replica, client.KeepAliveOptions{})
		require.NoError(t, err)
		defer kept.Close(ctx)
		updated, err := c.Register(ctx, replica)
		require.NoError(t, err)
		require.Equal(t, kept.ID, updated.ID)
	}
	all, err := c.Service(ctx, "web")
	require.NoError(t, err)
	require.Len(t, all, 2)
}

func TestWatchPrefixStartsWithoutAMajority(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	ctx := testkit.Context(t)
	cluster := servertest.NewCluster(t)
	nodes := cluster.Nodes()
	c := nodes[0].Client()
	put := func(value string) {
		_, err := c.Put(ctx, "app/pool", []byte(value), client.IdempotencyKey(value))
		require.NoError(t, err)
	}
	put("10")
	_, err := c.Get(ctx, "app/pool") // now this node has the write
	require.NoError(t, err)
	nodes[1].Stop()
	nodes[2].Stop()

	state := stepper(t, c.WatchPrefix(ctx, "app/", client.Stale()))
	require.Equal(t, "10", string(state().Entries["app/pool"].Value))
	nodes[1].Start()
	put("20")
	require.Equal(t, "20", string(state().Entries["app/pool"].Value))
}

func TestCommandsRefuseAnIndexThatTheClusterHasNotReached(t *testing.T) {
	t.Parallel()
	node := filledNode(t, "new", 0)
	for _, args := range []string{
		"watch --from=900", "diff --from=900", "diff --from=2 --to=900", "rollback --prefix=db/ --to=900 --yes",
		"undo 900 --yes",
	} {
		code, out, errs := command(t, nil, strings.Fields("kv "+args+" --http-addr="+node.Addr())...)
		require.NotZero(t, code, args)
		require.Contains(t, errs, "newer than the newest", args)
		require.Empty(t, out, args)
	}
}
