package raftstore_test

import (
	"errors"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

func TestAWriteEndsWhenItsClientHasGone(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c, errGone := raftstoretest.New(t, 3), errors.New("gone")
		leader := c.Leader()
		follower := c.Followers()[0]
		leader.MustPut("k", "new")
		write := func(n *raftstoretest.Node, attempts int) {
			p := raftstore.Own("test", raftstoretest.Set("k", "old"))
			p.CheckClient = func() error {
				attempts--
				if attempts < 0 {
					return errGone
				}
				return nil
			}
			_, err := n.Store.Apply(testkit.Context(t), p)
			require.ErrorIs(t, err, errGone)
		}
		write(leader, 0)
		write(follower, 0)

		// The client gives up while the write waits for a leader.
		follower.Isolate()
		testkit.Until(t, "the loss of the leader", func() bool {
			_, _, known := follower.Store.Leader()
			return !known
		})
		write(follower, 1)
		require.Equal(t, "new", leader.MustGet("k"))
	})
}
