package plainraft

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// The vote of b always arrives after the election timeout, which never grows.
func TestPlainRaftElectsNoLeaderOnSlowDisks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, b := newNode(t, "a", threeVoters), newNode(t, "b", threeVoters)
		a.connect("b", b)
		b.store.slowVote.Store(true)
		time.Sleep(50 * raftTimeout)
		require.Equal(t, firstEntry.index, a.LastIndex(), canGo("the growing timeout in election.go"))
		require.Greater(t, a.CurrentTerm(), uint64(5))
	})
}

// A follower keeps a silent leader beyond the heartbeat timeout, until that timeout is lowered.
func TestPlainRaftNoticesSilenceLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.send(message{from: "b", term: 2, after: firstEntry}))
		time.Sleep(raftTimeout)
		require.Equal(t, raft.Follower, a.State(), canGo("checkContact in election.go"))

		config := a.ReloadableConfig()
		longer := config
		longer.HeartbeatTimeout++
		longer.ElectionTimeout++
		require.NoError(t, a.ReloadConfig(longer))
		require.NoError(t, a.ReloadConfig(config))
		synctest.Wait()
		require.Equal(t, raft.Candidate, a.State(), "wakeRaft in election.go needs another way to wake Raft")
	})
}

// A follower refuses pre-votes for as long as it names a leader, even one that is gone. A heartbeat
// without a sender makes it forget that leader.
func TestPlainRaftWaitsForALeaderThatHasExited(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.send(message{from: "b", term: 2, after: firstEntry}))
		grantsPreVote := func() bool {
			request := &raft.RequestPreVoteRequest{RPCHeader: header("c"), Term: 3, LastLogIndex: 1, LastLogTerm: 1}
			var response raft.RequestPreVoteResponse
			require.NoError(t, a.sender.RequestPreVote("a", a.addr, request, &response))
			return response.Granted
		}
		time.Sleep(raftTimeout / 2)
		require.False(t, grantsPreVote(), canGo("forgetLeader in transport/exit.go"))

		require.True(t, a.send(message{from: "", term: 2}))
		require.True(t, grantsPreVote(), "forgetLeader in transport/exit.go needs another way")
		require.Equal(t, uint64(2), a.CurrentTerm())
	})
}

// A follower campaigns at the request of any node, and so deposes its leader.
func TestPlainRaftCampaignsForAFormerLeader(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.send(message{from: "b", term: 2, after: firstEntry}))
		request := &raft.TimeoutNowRequest{RPCHeader: header("c")}
		require.NoError(t, a.sender.TimeoutNow("a", a.addr, request, new(raft.TimeoutNowResponse)))
		synctest.Wait()
		require.Equal(t, uint64(3), a.CurrentTerm(), canGo("the sender's check in mayTakeOver"))
	})
}

// A node that has just voted for b encourages c to campaign in the same term.
func TestPlainRaftGrantsAPreVoteAfterItsVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.requestVote("b", 2, firstEntry))
		request := &raft.RequestPreVoteRequest{RPCHeader: header("c"), Term: 2, LastLogIndex: 1, LastLogTerm: 1}
		var response raft.RequestPreVoteResponse
		require.NoError(t, a.sender.RequestPreVote("a", a.addr, request, &response))
		require.True(t, response.Granted, canGo("refuseWhileVoting in transport/prevote.go"))
	})
}

// Heartbeats keep a leader in place whose entries do not arrive.
func TestPlainRaftKeepsALeaderThatCommitsNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, _ := newCluster(t)
		a.transport.loseEntries.Store(true)
		a.Apply([]byte("new"), 0)
		time.Sleep(50 * raftTimeout)
		require.Equal(t, raft.Leader, a.State(), canGo("progress.go"))
		require.Equal(t, "old", a.read())
	})
}

// A follower applies the last write only after the commit timeout, in spite of heartbeats.
func TestPlainRaftReportsACommitLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, b := newCluster(t)
		a.transport.Disconnect("c") // b gets the entry before its commit
		require.NoError(t, a.write("new"))
		time.Sleep(raftTimeout / 2)
		require.Equal(t, "old", b.read(), canGo("commits.go"))
	})
}

// The leader would go back to ever earlier entries, which the follower lacks, too.
func TestPlainRaftRefusesEntriesThatItHasTruncated(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		m := message{from: "b", term: 2, after: firstEntry, values: []string{"2", "3", "4"}, commit: 4}
		require.True(t, a.send(m))
		require.NoError(t, a.store.DeleteRange(1, 3))
		require.False(t, a.send(m), canGo("skipTruncated in transport/receive.go"))
	})
}

// Unlike the other tests, this one shows a behavior that Konsul needs.
func TestPlainRaftReadsTheSizeOfARestoreLast(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, _ := newCluster(t)
		before := a.read()
		meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: -1}
		require.Error(t, a.Restore(meta, strings.NewReader("restored"), 0))
		require.Equal(t, before, a.read(), "a wrong size changes nothing")

		r, w := io.Pipe()
		defer r.Close()
		go func() {
			n, _ := io.WriteString(w, "restored")
			synctest.Wait() // until Raft waits for more data
			meta.Size = int64(n)
			w.Close()
		}()
		require.NoError(t, a.Restore(meta, r, 0),
			"fastForward in package restore must now know the size before the call")
		require.Equal(t, "restored", a.read())
	})
}
