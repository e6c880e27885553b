package server

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/server/config"
	"github.com/neogan74/konsul/server/persistence"
)

// The test is serial, so that all new goroutines are its own.
func TestTwoNodesInOneProcess(t *testing.T) {
	testkit.Long(t)
	before := goleak.IgnoreCurrent()
	first := start(t, nil, "--data-dir="+t.TempDir(), "--port="+testkit.Port(t))
	second := start(t, nil, "--data-dir="+t.TempDir(), "--port="+testkit.Port(t), "--join="+first.Addr())
	_, err := second.Client().Put(t.Context(), "a", []byte("1"), client.IdempotencyKey("a"))
	require.NoError(t, err)
	entry, err := first.Client().Get(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, "1", string(entry.Value))

	for _, n := range []*testNode{second, first} {
		n.stop()
		n.stop() // a second Close has no effect
		requireReleased(t, n.cfg)
	}
	testkit.Eventually(t, "the end of the nodes' goroutines", func() error { return goleak.Find(before) })
}

func TestAFailedStartReleasesItsResources(t *testing.T) {
	t.Parallel()
	_, err := Start(Config{Options: config.Config{HTTP: config.HTTP{Port: 1}}})
	require.ErrorIs(t, err, config.ErrInvalid)
	require.ErrorContains(t, err, "call config.Default")

	// DNS starts after the API's listener and the store.
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	opts := options(t, nil, "--data-dir="+t.TempDir(), "--port="+testkit.Port(t), "--dns-addr="+taken.Addr().String())
	_, err = Start(Config{Options: opts})
	require.ErrorIs(t, err, syscall.EADDRINUSE)
	requireReleased(t, opts)
}

func TestAFailedNodeDoesNotLeaveItsCluster(t *testing.T) {
	t.Parallel()
	args := []string{"--data-dir=" + t.TempDir(), "--leave-on-terminate"}
	const attempt = "(left|leaving) the cluster"
	n := start(t, quickElection, args...)
	n.fail(io.ErrUnexpectedEOF)
	require.ErrorIs(t, n.Close(), io.ErrUnexpectedEOF)
	assert.NotRegexp(t, attempt, n.output.String(), "after a part has failed")

	taken, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer taken.Close()
	output := &testkit.Log{}
	_, err = Start(Config{
		Options: options(t, quickElection, append(args, "--dns-addr="+taken.Addr().String())...),
		Logger:  hclog.New(&hclog.LoggerOptions{Output: output}),
	})
	require.ErrorIs(t, err, syscall.EADDRINUSE)
	assert.NotRegexp(t, attempt, output.String(), "after a failed start")
}

// requireReleased checks that no node holds the data directory or the configured ports.
func requireReleased(t *testing.T, opts *config.Result) {
	t.Helper()
	lock, err := datadir.Lock(opts.Persistence.DataDir)
	require.NoError(t, err)
	require.NoError(t, lock.Close())
	for _, addr := range []string{opts.Raft.BindAddr, fmt.Sprint("127.0.0.1:", opts.HTTP.Port)} {
		l, err := net.Listen("tcp", addr)
		require.NoError(t, err)
		require.NoError(t, l.Close())
	}
}

func TestANodeServesDuringTheDrainDelay(t *testing.T) {
	t.Parallel()
	n := start(t, quickElection, "--persistence-enabled=false", "--drain-delay=5m")
	defer n.fail(nil) // ends the delay if the test fails
	closed := make(chan error, 1)
	go func() { closed <- n.Close() }()
	testkit.Until(t, "the end of readiness", func() bool {
		status, _ := n.send("GET", "/health/ready", "")
		return status == http.StatusServiceUnavailable
	})
	n.put("a", "b")
	var key struct {
		ModifyIndex uint64 `json:"modify_index"`
	}
	require.NoError(t, json.Unmarshal([]byte(n.body("/kv/a")), &key))
	require.Equal(t, "b", n.body(fmt.Sprint("/kv/a?raw&wait=10ms&index=", key.ModifyIndex)), "a blocking read")
	n.fail(io.ErrUnexpectedEOF)
	<-n.Failed()
	require.Equal(t, errors.Join(io.ErrUnexpectedEOF), <-closed, "a failed part ends the delay, and the stop succeeds")
}

func TestWatchesEndAndRequestsFinishWhenTheNodeStops(t *testing.T) {
	t.Parallel()
	stopWithOpenWatches(t)
}

func BenchmarkStopWithOpenWatches(b *testing.B) { stopWithOpenWatches(b) }

func stopWithOpenWatches(t testing.TB) {
	t.Helper()
	n := start(t, nil, "--data-dir="+t.TempDir())
	resp, err := http.DefaultClient.Get(n.url + "/watch?prefix=a")
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusOK, resp.StatusCode)
	own, err := n.local.dial()
	require.NoError(t, err)
	defer own.Close()
	fmt.Fprint(own, "GET /watch?prefix=a HTTP/1.1\r\nHost: localhost\r\n\r\n")
	_, err = own.Read(make([]byte, 1))
	require.NoError(t, err)
	before := time.Now()
	n.stop()
	testkit.AtMost(t, "stop with an open watch", time.Since(before), 5*time.Second)
	require.NotContains(t, n.output.String(), "some requests were cut off")
}

// A node with data whose join addresses belong to another cluster reports that and accepts no
// writes, because they would be lost when it joins that cluster.
func TestANodeConfiguredToJoinAnotherClusterTakesNoWrites(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	there := start(t, nil, "--data-dir="+dir+"/there", "--persistence-backup-dir="+dir+"/b1")
	defer there.stop()
	own := start(t, nil, "--data-dir="+dir+"/own", "--persistence-backup-dir="+dir+"/b2")
	own.put("a", "kept")
	own.stop()
	own = launch(t, nil, "--data-dir="+dir+"/own", "--persistence-backup-dir="+dir+"/b2", "--join="+there.url)
	defer own.stop()
	testkit.Until(t, "the warning about the join addresses", func() bool {
		return strings.Contains(own.body("/health/ready"), "correct the join addresses")
	})
	req, err := http.NewRequest(http.MethodPut, own.url+"/kv/a", strings.NewReader("lost"))
	require.NoError(t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusServiceUnavailable, resp.StatusCode)
	require.ErrorIs(t, own.Engine().Set("a", []byte("lost")), persistence.ErrUnavailable)
	testkit.Until(t, "the old value", func() bool { return own.body("/kv/a?raw=true") == "kept" })
}
