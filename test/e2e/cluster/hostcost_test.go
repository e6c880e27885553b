//go:build e2e

package cluster

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/consul/hostapi"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// percentOfCore returns CPU time as a share of the time since begin.
func percentOfCore(cpu time.Duration, begin time.Time) float64 {
	return 100 * cpu.Seconds() / time.Since(begin).Seconds()
}

// restartInstalled restarts the agent from an installed copy of its program, as a host runs it.
// Linux maps up to 4 MB more of a file that the linker has just written, and the amount varies.
func restartInstalled(b *testing.B, agent *harness.Node) {
	b.Helper()
	path := filepath.Join(b.TempDir(), "konsul")
	out, err := exec.CommandContext(b.Context(), "install", agent.Binary(), path).CombinedOutput()
	require.NoError(b, err, "%s", out)
	agent.SetBinary(path)
	agent.Restart()
	agent.WaitReady(testkit.Timeout)
}

// Half of the services have an HTTP check, and the others update a TTL check, each every 10 s.
func BenchmarkAHostAgentWithAHundredServicesCostsLittle(b *testing.B) {
	const services, interval = 100, 10 * time.Second
	c := harness.Start(b, harness.Options{})
	agent := c.StartHostAgent("app")
	restartInstalled(b, agent)
	var probes atomic.Int64
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		probes.Add(1)
		fmt.Fprint(w, `{"status":"UP"}`)
	}))
	defer target.Close()
	put := func(path string, body any) {
		a, err := agent.SendJSON(testkit.Context(b), "PUT", "/v1/agent/"+path, body)
		require.NoError(b, err)
		require.NoError(b, a.Want(200))
	}
	for i := range services {
		check := object{"TTL": "30s"}
		if i >= services/2 {
			check = object{"HTTP": fmt.Sprint(target.URL, "/health/", i), "Interval": interval.String()}
		}
		put("service/register", object{
			"Name":  fmt.Sprint("s", i),
			"Port":  8000 + i,
			"Tags":  []string{"v1", "http"},
			"Check": check,
		})
	}
	tick := time.NewTicker(interval / (services / 2))
	defer tick.Stop()
	var resident int64
	run := func(d time.Duration) {
		for i := range int(d/interval) * services / 2 {
			<-tick.C
			put(fmt.Sprint("check/update/service:s", i%(services/2)), object{"Status": "passing", "Output": "ok"})
			resident = max(resident, agent.StatusBytes("VmRSS"))
		}
	}
	run(2 * interval)
	begin, cpu, probed := time.Now(), agent.CPU(), probes.Load()
	run(time.Minute)
	percent := percentOfCore(agent.CPU()-cpu, begin)
	b.Logf("%.2f %% of a core; at most %.1f MB resident; now %.1f MB anonymous and %.1f MB of the program's file",
		percent,
		float64(resident)/1e6, float64(agent.Memory())/1e6, float64(agent.StatusBytes("RssFile"))/1e6)
	testkit.AtMost(b, "percent of a core", percent, 1)
	testkit.AtMost(b, "resident bytes", resident, 40e6)
	testkit.AtLeast(b, "runs of HTTP checks", probes.Load()-probed, 5*services/2)
	var passing []any
	a, err := c.Nodes[0].Get(testkit.Context(b), "/v1/health/state/passing")
	require.NoError(b, err)
	require.NoError(b, a.JSON(&passing))
	require.Len(b, passing, services+2, "the checks of the services, the host and the server")
}

// Idle hosts cost the servers little, and keep their leases when the leader is killed.
func BenchmarkTwoThousandIdleHostsCostLittle(b *testing.B) {
	const hosts = 2000
	c := three(b)
	ctx, cancel := context.WithCancel(b.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer cancel()
	var f fleet
	for i := range hosts {
		running.Go(func() {
			harness.Hold(ctx, time.Duration(i)*8*time.Millisecond)
			if err := f.runHost(ctx, i, strings.Split(c.Addresses(), ",")); err != nil {
				b.Error(err)
			}
		})
	}
	require.NoError(b, testkit.Poll(2*time.Minute, func() error {
		if n := f.idle.Load(); n < hosts {
			return fmt.Errorf("only %d hosts are idle", n)
		}
		return nil
	}))

	leader := c.Leader()
	follower := c.Other(leader)
	index := func() uint64 {
		s, err := leader.Status(testkit.Context(b))
		require.NoError(b, err)
		return s.CommitIndex
	}
	begin, first, disk := time.Now(), index(), harness.DiskUse(b, leader.DataDir)
	leaderCPU, followerCPU := leader.CPU(), follower.CPU()
	harness.Hold(ctx, time.Minute)
	percent, hours := percentOfCore(leader.CPU()-leaderCPU, begin), time.Since(begin).Hours()
	b.Logf("leader: %.1f %% of a core, %d MB; follower: %.1f %%; %.0f log entries an hour; "+
		"the leader's disk use went from %d to %d MB",
		percent, leader.Memory()/1e6, percentOfCore(follower.CPU()-followerCPU, begin), float64(index()-first)/hours,
		disk/1e6, harness.DiskUse(b, leader.DataDir)/1e6)
	testkit.AtMost(b, "the leader's percent of a core", percent, 25)
	require.Same(b, leader, c.Leader())

	leader.Kill9()
	harness.Hold(ctx, 2*catalog.HostTTL)
	renewed := f.renewals.Load()
	testkit.Until(b, "further renewals", func() bool { return f.renewals.Load() > renewed+hosts })
	require.Zero(b, f.disturbed.Load(), "renewals that found an expired lease or other records")
}

// fleet counts the renewals of simulated hosts.
type fleet struct{ idle, renewals, disturbed atomic.Int64 }

// runHost sends the requests of a host agent with three instances until ctx ends.
func (f *fleet) runHost(ctx context.Context, i int, servers []string) error {
	rand.Shuffle(len(servers), func(i, j int) { servers[i], servers[j] = servers[j], servers[i] })
	c, err := hostapi.New(apicall.Config{Addresses: servers, Timeout: 3 * time.Second, RetryTimeout: 3 * time.Second},
		apicall.Limits{})
	if err != nil {
		return err
	}
	defer c.CloseIdleConnections()
	name, registered, idle := fmt.Sprint("host", i), 0, false
	renewal := hostapi.HostRenewal{
		ID:          uuid.New().String(),
		Address:     fmt.Sprintf("10.0.%d.%d", i/250, i%250+1),
		RemoveAfter: wire.Duration(72 * time.Hour),
	}
	for ctx.Err() == nil {
		next := time.Now().Add(4*time.Second - rand.N(time.Second/2))
		state, err := c.RenewHost(ctx, name, renewal)
		if err != nil {
			harness.Hold(ctx, time.Second/2+rand.N(time.Second))
			continue
		}
		f.renewals.Add(1)
		switch unchanged := state.Alive && state.Records == nil; {
		case idle && !unchanged:
			f.disturbed.Add(1)
		case !idle && unchanged && registered == 3:
			idle = true
			f.idle.Add(1)
		}
		renewal.Version, renewal.Revive = state.Version, !state.Alive
		for ; registered < 3; registered++ {
			instance := fmt.Appendf(nil,
				`{"name":"s%d","id":"s%[1]d","port":80,"checks":[{"id":"service:s%[1]d","kind":"PASSIVE",`+
					`"status":"PASSING"}]}`, i%50*3+registered)
			if err := c.ChangeHost(ctx, name, hostapi.HostChange{ID: renewal.ID, Instance: instance}); err != nil {
				break
			}
		}
		harness.Hold(ctx, time.Until(next))
	}
	return nil
}
