package plainraft

import (
	"bytes"
	"context"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func canGo(workaround string) string {
	return "hashicorp/raft no longer shows this fault, so this workaround can go: " + workaround
}

// newCluster starts three voters. The leader a has committed "old". b reaches only c, so a does not
// notice if they elect b.
func newCluster(t *testing.T) (a, b *node) {
	t.Helper()
	a = newNode(t, "a", threeVoters)
	b = newNode(t, "b", threeVoters)
	c := newNode(t, "c", threeVoters)
	a.connect("b", b)
	a.connect("c", c)
	b.connect("c", c)
	a.campaign()
	require.NoError(t, a.write("old"))
	return a, b
}

// A deposed leader passes VerifyLeader, and would serve a stale read.
func TestPlainRaftVerifiesADeposedLeader(t *testing.T) {
	fixed := canGo("the confirmation of leadership in transport/acks.go, if both subtests fail")

	bubble.Run(t, "by old responses", func(t *testing.T) {
		a, b := newCluster(t)
		delay, deliver := context.WithCancel(t.Context())
		defer deliver()
		delivered := delay.Done()
		a.transport.delayUntil.Store(&delivered)
		time.Sleep(raftTimeout / 4) // b and c respond to a heartbeat
		a.transport.DisconnectAll()
		b.campaign()
		require.NoError(t, b.write("new"))

		verified := a.VerifyLeader()
		synctest.Wait()
		deliver()
		require.NoError(t, verified.Error(), fixed)
		require.Equal(t, "old", a.read())
	})

	bubble.Run(t, "by a non-voter", func(t *testing.T) {
		a, b := newCluster(t)
		a.connect("d", newNode(t, "d", nil))
		require.NoError(t, a.AddNonvoter("d", "d", 0, 0).Error())
		synctest.Wait()
		a.transport.Disconnect("b")
		a.transport.Disconnect("c")
		b.campaign()
		require.NoError(t, b.write("new"))

		require.NoError(t, a.VerifyLeader().Error(), fixed)
		require.Equal(t, "old", a.read())
	})
}

// The leader c has committed its own entry 2. Its message compares only entry 1, but the follower
// applies the entry 2 that it has from the deposed leader b.
func TestPlainRaftCommitsUncomparedEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.send(message{from: "b", term: 2, after: firstEntry, values: []string{"never committed"}}))
		require.True(t, a.send(message{from: "c", term: 3, after: firstEntry, commit: 2}))
		require.Equal(t, "never committed", a.read(), canGo("commitCompared in transport/receive.go"))
	})
}

// A heartbeat of term 2 is about to store its term while the node votes in term 3. The test runs
// outside a bubble, whose clock would stop if a later Raft made the vote wait for a mutex.
func TestPlainRaftLowersItsTerm(t *testing.T) {
	t.Parallel()
	fixed := canGo("the queueing of heartbeats in transport/receive.go, if all of hashicorp/raft issue 695 is fixed")
	a := newNode(t, "a", threeVoters)
	require.NotNil(t, a.transport.heartbeat, fixed)

	voted := make(chan bool, 1)
	vote := func() { voted <- a.requestVote("c", 3, firstEntry) }
	a.store.beforeSetUint64.Store(&vote)
	a.transport.heartbeat(raft.RPC{
		Command:  &raft.AppendEntriesRequest{RPCHeader: header("b"), Term: 2},
		RespChan: make(chan raft.RPCResponse, 1),
	})

	select {
	case granted := <-voted:
		require.True(t, granted, fixed)
	case <-time.After(testkit.Timeout):
		t.Fatal(fixed)
	}
	require.EqualValues(t, 2, a.CurrentTerm(), fixed)
}

// A crash leaves the term of the vote for c with the previous candidate, b. The node then votes for
// b, although b lacks a committed entry.
func TestPlainRaftStoresHalfAVote(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.requestVote("b", 2, firstEntry))
		require.True(t, a.send(message{
			from:   "c",
			term:   3,
			after:  firstEntry,
			values: []string{"committed"},
			commit: 2,
		}))

		a.store.failSet.Store(true)
		a.requestVote("c", 4, position{index: 2, term: 3})
		a.stop()
		a.store.failSet.Store(false)
		a.start()

		require.True(t, a.requestVote("b", 4, firstEntry), canGo("the single record for a vote in raftlog/stable.go"))
	})
}

// The address of c leads to b, so two of five voters elect a leader and commit a write.
func TestPlainRaftCountsOneNodeTwice(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		voters := []string{"a", "b", "c", "d", "e"}
		a := newNode(t, "a", voters)
		b := newNode(t, "b", voters)
		a.connect("b", b)
		a.connect("c", b)
		a.campaign()
		require.NoError(t, a.write("on a minority"), canGo("peerAt in transport/streams.go"))
	})
}

// A follower that has a leader applies an entry of a node that is not in its configuration.
func TestPlainRaftFollowsANonMember(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.send(message{from: "b", term: 2, after: firstEntry}))
		a.send(message{from: "x", term: 3, after: firstEntry, values: []string{"foreign"}, commit: 2})
		require.Equal(t, "foreign", a.read(), canGo("the check of membership in transport/permit.go"))
	})
}

// The disks of a and c are rolled back, so they use an index and a term again. b has the first
// entry with that index and term, and still acknowledges the entries after the second.
func TestPlainRaftMixesTwoHistories(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, b := newCluster(t)
		index := a.LastIndex()
		a.stop()

		a = newNode(t, "a", threeVoters)
		a.connect("c", newNode(t, "c", threeVoters))
		a.campaign()
		require.NoError(t, a.write("other"))
		require.Equal(t, index, a.LastIndex())
		a.transport.Disconnect("c")
		a.connect("b", b)

		fixed := canGo("the checksum in transport/previous.go")
		require.NoError(t, a.write("next"), fixed)
		var entry raft.Log
		require.NoError(t, b.store.GetLog(index, &entry))
		require.Equal(t, "old", string(entry.Data), fixed)
	})
}

// A follower has acknowledged the entries 2 and 3. A snapshot that ends at 2 removes both.
func TestPlainRaftDropsEntriesAfterASnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.send(message{from: "b", term: 2, after: firstEntry, values: []string{"two", "three"}}))

		state := strings.NewReader("two")
		request := &raft.InstallSnapshotRequest{
			RPCHeader: header("b"), Term: 2, SnapshotVersion: raft.SnapshotVersionMax,
			LastLogIndex: 2, LastLogTerm: 2, Size: state.Size(),
			Configuration: raft.EncodeConfiguration(configuration(threeVoters)), ConfigurationIndex: 1,
		}
		var response raft.InstallSnapshotResponse
		require.NoError(t, a.sender.InstallSnapshot("a", a.addr, request, &response, state))
		require.True(t, response.Success)

		require.ErrorIs(t, a.store.GetLog(3, new(raft.Log)), raft.ErrLogNotFound, canGo("SnapshotInstalled in raftlog"))
		require.EqualValues(t, 3, a.LastIndex(), "Raft now knows that the entry is gone: adapt DeleteRange in raftlog")
	})
}

// A follower removes b's entry 2, and fails to store that of c. When b leads again, the follower
// acknowledges entry 3, and so also the entry that it has removed.
func TestPlainRaftAcknowledgesRemovedEntries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a := newNode(t, "a", threeVoters)
		require.True(t, a.send(message{from: "b", term: 2, after: firstEntry, values: []string{"of b"}}))
		a.store.failAppend.Store(true)
		require.False(t, a.send(message{from: "c", term: 3, after: firstEntry, values: []string{"of c"}}))
		a.store.failAppend.Store(false)

		fixed := canGo("Log.cut in raftlog, which makes a failed append after a truncation fatal")
		require.True(t,
			a.send(message{from: "b", term: 4, after: position{index: 2, term: 2}, values: []string{"three"}}), fixed)
		require.ErrorIs(t, a.store.GetLog(2, new(raft.Log)), raft.ErrLogNotFound, fixed)
	})
}

// One flipped bit moves a snapshot from index 4 to 5, so a node would never apply entry 5.
func TestPlainRaftTrustsSnapshotMetadata(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	snapshots, err := raft.NewFileSnapshotStore(dir, 1, io.Discard)
	require.NoError(t, err)
	_, encoder := raft.NewInmemTransport("a")
	sink, err := snapshots.Create(raft.SnapshotVersionMax, 4, 2, configuration(threeVoters), 1, encoder)
	require.NoError(t, err)
	require.NoError(t, sink.Close())

	path := filepath.Join(dir, "snapshots", sink.ID(), "meta.json")
	content, err := os.ReadFile(path)
	require.NoError(t, err)
	damaged := bytes.Replace(content, []byte(`"Index":4`), []byte(`"Index":5`), 1)
	require.NotEqual(t, content, damaged)
	require.NoError(t, os.WriteFile(path, damaged, 0o600))

	fixed := canGo("the copy of the metadata in snapstore")
	meta, data, err := snapshots.Open(sink.ID())
	require.NoError(t, err, fixed)
	defer data.Close()
	require.EqualValues(t, 5, meta.Index, fixed)
}

// A leader that reaches no other node replaces its state, and keeps it although Restore fails.
func TestPlainRaftRestoresWithoutAMajority(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		a, _ := newCluster(t)
		a.transport.DisconnectAll()
		backup := strings.NewReader("restored")
		meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Size: backup.Size()}
		require.Error(t, a.Restore(meta, backup, 0))
		require.Equal(t, "restored", a.read(), canGo("the upload of a backup through the log in package restore"))
	})
}
