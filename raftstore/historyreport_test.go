package raftstore_test

import (
	"crypto/rand"
	"fmt"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestTheLossOfQuietChangesIsLoggedOnceAndMeasured(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		log := &testkit.Log{}
		n := raftstoretest.New(t, 1, func(_ int, c *raftstore.Config) {
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
			c.History.NoWatermarkDelay = true
			c.History.MinBytes = 1 << 20
		}).Leader()
		// flood writes 150 values to the keys, and returns the gauges afterwards.
		flood := func(key func(i int) string) map[string]float64 {
			value := make([]byte, 16<<10)
			var last uint64
			for i := range 150 {
				rand.Read(value)
				last = n.MustPut(key(i), string(value))
				time.Sleep(100 * time.Millisecond)
			}
			raiseWatermark(t, n, last)
			require.NoError(t, n.Store.DB().History().Purge(t.Context()))
			time.Sleep(5 * time.Second)
			families, err := n.Reg.Gather()
			require.NoError(t, err)
			gauges := map[string]float64{}
			for _, f := range families {
				gauges[f.GetName()] = f.GetMetric()[0].GetGauge().GetValue()
			}
			return gauges
		}
		const metric = "konsul_persistence_history_"

		gauges := flood(func(int) string { return "busy" })
		require.Greater(t, gauges[metric+"quiet_seconds"], gauges[metric+"seconds"])
		require.Zero(t, gauges[metric+"shortened"])
		require.Empty(t, log.Lines("the history has lost changes"))

		gauges = flood(func(i int) string { return fmt.Sprint("quiet/", i) })
		require.EqualValues(t, 1, gauges[metric+"shortened"])
		require.Len(t, log.Lines("the history has lost changes"), 1)
	})
}
