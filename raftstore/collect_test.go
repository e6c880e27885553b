package raftstore_test

import (
	"crypto/rand"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// After a restore, checkpoints do not raise the GC watermark until the next snapshot.
func TestGarbageIsCollectedAfterARestore(t *testing.T) {
	testkit.Long(t)
	for name, onRequest := range map[string]bool{"on request": true, "scheduled": false} {
		t.Run(name, func(t *testing.T) {
			bubble.Test(t, func(t *testing.T) {
				n := raftstoretest.New(t, 1, func(_ int, cfg *raftstore.Config) {
					cfg.MaintenanceInterval = time.Minute
					cfg.History.NoWatermarkDelay = true
				}).Leader()
				value := make([]byte, 300_000)
				_, _ = rand.Read(value)
				n.MustPut("k", string(value))
				restore(t, n, raftstoretest.Save(t, n, 0))
				n.MustPut("k", "small")
				time.Sleep(time.Second) // the history reads the old value
				if onRequest {
					_, err := n.Store.CollectGarbage(t.Context())
					require.NoError(t, err)
				} else {
					time.Sleep(12 * time.Minute)
				}
				usage, err := n.Store.DB().Usage()
				require.NoError(t, err)
				require.Less(t, usage.VLog, int64(len(value)))
			})
		})
	}
}
