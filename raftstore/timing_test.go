package raftstore_test

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
	"github.com/neogan74/konsul/raftstore/timing"
)

// stages are the fields of a log line about a request, without "took".
type stages map[string]time.Duration

func measure(t *testing.T, request func(*timing.Stages)) stages {
	t.Helper()
	var times timing.Stages
	begin := time.Now()
	request(&times)
	got, fields := stages{}, times.Fields(time.Since(begin))
	for i := 2; i < len(fields); i += 2 {
		d, err := time.ParseDuration(fields[i+1].(string))
		require.NoError(t, err)
		got[fields[i].(string)] = d
	}
	return got
}

func timedWrite(t *testing.T, n *raftstoretest.Node, timeout time.Duration) stages {
	t.Helper()
	return measure(t, func(times *timing.Stages) {
		ctx, cancel := context.WithTimeout(t.Context(), timeout)
		defer cancel()
		p := raftstore.Own("test", raftstoretest.Set("k", "v"))
		p.RequestID, p.Timing = "r1", times
		_, err := n.Store.Apply(ctx, p)
		assert.Equal(t, ctx.Err() != nil, err != nil, "%v", err)
	})
}

func timedRead(t *testing.T, n *raftstoretest.Node) stages {
	t.Helper()
	return measure(t, func(times *timing.Stages) {
		_, err := n.Get("k", raftstore.ReadOptions{Timing: times})
		assert.NoError(t, err)
	})
}

// slowIn checks that a request took at least d in each named stage, and almost no time elsewhere.
func (s stages) slowIn(t *testing.T, d time.Duration, names ...string) {
	t.Helper()
	var rest time.Duration
	for _, took := range s {
		rest += took
	}
	for _, name := range names {
		assert.GreaterOrEqual(t, s[name], d*9/10, "%s in %v", name, s)
		rest -= s[name]
	}
	assert.Less(t, rest, d/4, "other stages than %v in %v", names, s)
}

func TestTimingNamesTheSlowStage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const slow, link, enough = 600 * time.Millisecond, 100 * time.Millisecond, time.Minute
		var slowApply atomic.Value // the id of a node
		log := &testkit.Log{}
		c := raftstoretest.New(t, 3, func(_ int, c *raftstore.Config) {
			id := c.NodeID
			c.Logger = hclog.New(&hclog.LoggerOptions{Output: log})
			c.BeforeApply(func() {
				if slowApply.Load() == id {
					time.Sleep(slow)
				}
			})
		})
		leader, followers := c.Leader(), c.Followers()
		follower := followers[0]
		leader.MustPut("k", "v")
		timedWrite(t, follower, enough).slowIn(t, link)
		require.Empty(t, log.Lines("slow"))

		setFsync(leader, slow)
		timedWrite(t, leader, enough).slowIn(t, slow, "fsync")
		timedWrite(t, follower, enough).slowIn(t, slow, "fsync")
		require.Len(t, log.Lines("slow forwarded write: request_id=r1 from="+follower.ID), 1)
		timedWrite(t, leader, slow/2).slowIn(t, slow/2, "fsync") // it times out
		synctest.Wait()
		timedWrite(t, leader, enough).slowIn(t, slow/2, "queue", "fsync")
		setFsync(leader, 0)

		slowApply.Store(leader.ID)
		timedWrite(t, leader, enough).slowIn(t, slow, "apply")
		timedWrite(t, follower, enough).slowIn(t, slow, "apply")
		c.CheckEqual()
		slowApply.Store(follower.ID)
		leader.MustPut("k", "v")
		timedRead(t, follower).slowIn(t, slow, "apply")
		slowApply.Store("")

		for _, n := range followers {
			n.Slow(link)
		}
		timedWrite(t, leader, enough).slowIn(t, link, "replication")
		timedWrite(t, follower, enough).slowIn(t, link, "forward", "replication")
		timedRead(t, leader).slowIn(t, link, "read_index")
		timedRead(t, follower).slowIn(t, link, "read_index")

		for _, n := range followers {
			n.Slow(0)
		}
		leader.Stop()
		followers[1].Stop()
		time.Sleep(2 * time.Second)
		timedWrite(t, follower, slow).slowIn(t, slow, "election")
	})
}
