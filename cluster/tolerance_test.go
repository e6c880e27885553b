package cluster_test

import (
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/cluster/clustertest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestFailureTolerance(t *testing.T) {
	up, down := cluster.Peer{Voter: true, Healthy: true}, cluster.Peer{Voter: true, Unreachable: true}
	for name, c := range map[string]struct {
		peers []cluster.Peer
		want  int
		fault string
	}{
		"one node":      {[]cluster.Peer{up}, 0, ""},
		"four":          {[]cluster.Peer{up, up, up, up}, 1, ""},
		"five":          {[]cluster.Peer{up, up, up, up, up}, 2, ""},
		"three of five": {[]cluster.Peer{up, up, up, down, down}, 0, "unreachable"},
		"no majority":   {[]cluster.Peer{up, down, down}, 0, "unreachable"},
		"non-voters":    {[]cluster.Peer{up, up, {Healthy: true}, {}}, 0, ""},
		"a full disk":   {[]cluster.Peer{up, up, {Voter: true, Healthy: true, DiskFull: true}}, 0, "full disk"},
		"a hung disk":   {[]cluster.Peer{up, up, {Voter: true, Healthy: true, Stalled: true}}, 0, "disk that hangs"},
		"diverged":      {[]cluster.Peer{up, up, {Voter: true, Diverged: true}}, 0, "cluster reset"},
		"unhealthy":     {[]cluster.Peer{up, up, {Voter: true}}, 0, "does not follow"},
	} {
		require.Equal(t, c.want, cluster.FailureTolerance(c.peers), name)
		if err := cluster.CheckVoters(c.peers); c.fault == "" {
			require.NoError(t, err, name)
		} else {
			require.ErrorContains(t, err, c.fault, name)
		}
	}
}

func TestAFollowerReportsAStoppedVoter(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		m, gone := c.Followers()[0].Manager, c.Followers()[1]
		id := gone.ID()
		reg := prometheus.NewPedanticRegistry()
		reg.MustRegister(m)
		check := func(tolerance int, want ...string) {
			t.Helper()
			require.Equal(t, tolerance, m.Status(t.Context()).FailureTolerance)
			families, err := reg.Gather()
			require.NoError(t, err)
			require.InDelta(t, time.Now().Unix(), families[0].Metric[0].Gauge.GetValue(), 2, "the clock")
			require.EqualValues(t, tolerance, families[1].Metric[0].Gauge.GetValue())
			var unavailable []string
			for _, voter := range families[2].Metric {
				if voter.Gauge.GetValue() == 0 {
					unavailable = append(unavailable, voter.Label[0].GetValue())
				}
			}
			require.Equal(t, want, unavailable)
		}
		check(1)
		gone.Stop()
		check(0, id)
		require.ErrorContains(t, cluster.CheckVoters(m.Peers(t.Context())), "`konsul cluster leave "+id+"`")
		require.ErrorContains(t, m.Leave(t.Context(), c.Leader().ID()), "first start or remove "+id)
		require.NoError(t, m.Leave(t.Context(), id))
		check(0)
	})
}
