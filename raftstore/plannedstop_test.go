package raftstore_test

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// Followers forward writes to the old leader until a message of the next one arrives.
func TestAStoppingLeaderRefusesLateWrites(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		leader, followers := c.Leader(), c.Followers()
		c.Delay(10 * time.Millisecond)
		writing, stop := context.WithCancel(t.Context())
		defer stop()
		var writers errgroup.Group
		for i := range 16 {
			writers.Go(func() (err error) {
				for time.Sleep(time.Duration(i) * 3 * time.Millisecond); err == nil && writing.Err() == nil; {
					_, err = followers[i%2].Put("k", "v")
				}
				return err
			})
		}
		time.Sleep(200 * time.Millisecond)
		leader.Stop()
		stop()
		require.NoError(t, writers.Wait())
	})
}
