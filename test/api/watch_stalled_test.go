package api_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

type stalledNode struct{ service.Node }

func (stalledNode) Stalled() error { return fmt.Errorf("%w: its disk hangs", raftstore.ErrNotReady) }

func TestAStalledNodeEndsWatchesOnlyIfItMissesChanges(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var missing atomic.Bool
		local := apitest.NewLocal(t)
		node := &apitest.Node{Node: stalledNode{local}}
		node.ViewFunc = func(
			ctx context.Context, o raftstore.ReadOptions,
		) (service.StateView, raftstore.ReadInfo, error) {
			if missing.Load() {
				<-ctx.Done()
				return nil, raftstore.ReadInfo{}, raftstore.ErrNotReady
			}
			return local.View(ctx, o)
		}
		s := apitest.Start(t, apitest.Config{}, node, nil)
		watch := s.Watch("/watch?prefix=")
		time.Sleep(5 * time.Second)
		s.Put("/kv/still-open", "x").Want(200)
		require.Contains(t, watch.Next().Data, "still-open")

		missing.Store(true)
		begin := time.Now()
		require.Contains(t, watch.Next().Data, "its disk hangs")
		require.Less(t, time.Since(begin), 4*time.Second)
	})
}
