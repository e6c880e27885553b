package transport

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

const ms = time.Millisecond

// size fills a window, and returns how many exchanges it took.
func size(w Window) int {
	for !w.Full() {
		w.Begin()
	}
	return w.InFlight()
}

func TestAWindowOpensOnlyForTheNetwork(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		for name, tc := range map[string]struct {
			took, roundTrip time.Duration
			want            int
		}{
			"one zone":          {1900 * time.Microsecond, 900 * time.Microsecond, 1},
			"three zones":       {5 * ms, 2 * ms, 2},
			"zones, slow disk":  {12 * ms, 2 * ms, 1},
			"regions":           {50 * ms, 40 * ms, 5},
			"regions, overload": {200 * ms, 40 * ms, 1},
			"regions, no work":  {40 * ms, 40 * ms, MaxWindow},
			"zones, no work":    {2 * ms, 2 * ms, 2},
			"an old round trip": {0, 40 * ms, 1},
		} {
			var w Window
			w.Observe(tc.took, tc.roundTrip)
			require.Equal(t, tc.want, size(w), name)
		}
		require.Equal(t, 1, size(Window{}))
	})
}

func TestAWindowIgnoresOneDelayAndFollowsASlowDisk(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var w Window
		w.Observe(50*ms, 40*ms)
		time.Sleep(exchangePeriod)
		w.Observe(300*ms, 40*ms)
		require.Equal(t, 5, size(w))
		time.Sleep(exchangePeriod)
		w.Observe(300*ms, 40*ms)
		require.Equal(t, 1, size(w))
	})
}

func TestTheRoundTripIsThatOfTheNearestMajorityThatResponds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := NewAcks()
		respond := func(id raft.ServerID, took time.Duration) { a.received(id, 1, ack{sent: time.Now().Add(-took)}) }
		voters := []raft.ServerID{"me", "near", "far"}
		require.Zero(t, a.MajorityRoundTrip(voters, time.Second))
		respond("near", 2*ms)
		respond("far", 40*ms)
		require.Equal(t, 2*ms, a.MajorityRoundTrip(voters, time.Second))
		time.Sleep(time.Second)
		respond("far", 90*ms)
		require.Equal(t, 40*ms, a.MajorityRoundTrip(voters, time.Second))
		require.Zero(t, a.MajorityRoundTrip(voters[:1], time.Second))
	})
}

// Two heartbeats are in flight. The response to the first must not confirm the read of the second.
func TestOverlappingHeartbeatsConfirmOnlyEarlierReads(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(raft.RPC) {})
		respond := make(chan struct{})
		defer close(respond)
		n2.SetHeartbeatHandler(func(rpc raft.RPC) {
			<-respond
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		})
		n1.Acks.received("n2", 1, ack{sent: time.Now().Add(-40 * ms)}) // n2 is distant
		voters := []raft.ServerID{"n1", "n2"}
		confirmed := func(number uint64) bool {
			ok, _ := n1.Acks.Confirmed("n1", voters, 1, number)
			return ok
		}
		var reads [2]uint64
		for i := range reads {
			reads[i] = n1.Acks.Begin()
			n1.Probe(1, voters[1:])
			time.Sleep(10 * ms)
		}
		respond <- struct{}{}
		bubble.Tick()
		require.True(t, confirmed(reads[0]))
		require.False(t, confirmed(reads[1]), "an earlier heartbeat has confirmed a read")
		respond <- struct{}{}
		bubble.Tick()
		require.True(t, confirmed(reads[1]))
	})
}
