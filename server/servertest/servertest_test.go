package servertest_test

import (
	"fmt"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/config"
	"github.com/neogan74/konsul/server/servertest"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func TestAServerIsReadyAndEndsWithItsTest(t *testing.T) {
	t.Setenv("KONSUL_ACL_ENABLED", "true")
	var dir string
	var lock *client.Lock
	var watch *http.Response
	t.Run("test", func(t *testing.T) {
		s := servertest.New(t,
			servertest.WithConfig(func(c *config.Config) { dir = c.Persistence.DataDir }),
			servertest.WithClientConfig(func(c *client.Config) { c.RetryTimeout = -1 }))
		var err error
		lock, err = s.Client().Lock(t.Context(), "lock", client.LockOptions{})
		require.NoError(t, err)
		watch, err = http.Get("http://" + s.Addr() + "/watch?prefix=a")
		require.NoError(t, err)
		require.DirExists(t, dir)
	})
	require.Error(t, lock.Unlock(t.Context()), "the node has stopped")
	require.NoError(t, watch.Body.Close())
	require.NoDirExists(t, dir)
}

func TestAClusterKeepsItsDataAndAddresses(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	cluster := servertest.NewCluster(t, servertest.WithTokens())
	first := cluster.Leader()
	first.Stop()
	_, err := net.Dial("tcp", first.Addr())
	require.Error(t, err)
	require.NotEqual(t, first.ID(), cluster.Leader().ID())
	require.Len(t, cluster.Followers(), 1)
	_, err = cluster.Client().Put(t.Context(), "a", []byte("1"), client.IdempotencyKey("a"))
	require.NoError(t, err)

	for _, s := range cluster.Nodes() {
		s.Stop()
	}
	for _, s := range cluster.Nodes() {
		s.Start()
	}
	entry, err := first.Client().Get(t.Context(), "a")
	require.NoError(t, err)
	require.Equal(t, "1", string(entry.Value))

	resp, err := http.Get("http://" + first.Addr() + "/kv/a")
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, http.StatusUnauthorized, resp.StatusCode)
}

// recorder is a test with a given result.
type recorder struct {
	testing.TB
	failed bool
	log    string
}

func (r *recorder) Failed() bool                    { return r.failed }
func (r *recorder) Logf(format string, args ...any) { r.log += fmt.Sprintf(format, args...) }

func TestOnlyAFailedTestShowsTheLog(t *testing.T) {
	t.Parallel()
	passed, failed := &recorder{}, &recorder{failed: true}
	for _, r := range []*recorder{passed, failed} {
		t.Run("test", func(t *testing.T) {
			r.TB = t
			servertest.New(r)
		})
	}
	require.Empty(t, passed.log)
	require.Contains(t, failed.log, "serving")
}

// iteration is a benchmark whose cleanups run after one iteration.
type iteration struct {
	testing.TB
	cleanups []func()
}

func (i *iteration) Cleanup(f func()) { i.cleanups = append([]func(){f}, i.cleanups...) }

// benchmark measures a start and its cleanup, and also reports the start alone.
func benchmark(b *testing.B, start func(testing.TB)) {
	b.Helper()
	var starting time.Duration
	for b.Loop() {
		i := &iteration{TB: b}
		begin := time.Now()
		start(i)
		starting += time.Since(begin)
		for _, cleanup := range i.cleanups {
			cleanup()
		}
	}
	b.ReportMetric(float64(starting.Milliseconds())/float64(b.N), "ms/start")
}

func BenchmarkNew(b *testing.B) {
	benchmark(b, func(t testing.TB) { t.Helper(); servertest.New(t) })
}

func BenchmarkNewCluster(b *testing.B) {
	benchmark(b, func(t testing.TB) { t.Helper(); servertest.NewCluster(t) })
}

func BenchmarkStartAndFirstWrite(b *testing.B) {
	begin := time.Now()
	_, err := servertest.New(b).Client().Put(b.Context(), "a", nil)
	require.NoError(b, err)
	testkit.AtMost(b, "the start and the first write", time.Since(begin), time.Second)
}
