package transport

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// A small snapshot may have a large state. The leader waits, and retains its log, as long as the
// follower responds to heartbeats, but not forever.
func TestTheLeaderWaitsWhileASnapshotIsInstalled(t *testing.T) {
	for name, c := range map[string]struct {
		install    time.Duration
		heartbeats bool
		installed  bool
	}{
		"slow":         {3 * needsFor, true, true},
		"unresponsive": {3 * ioTimeout, false, false},
		"hangs":        {2 * installTimeout, true, false},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			n1, _, n2 := pair(t, func(rpc raft.RPC) {
				_, err := io.Copy(io.Discard, rpc.Reader)
				select {
				case <-time.After(c.install):
				case <-t.Context().Done():
				}
				rpc.Respond(&raft.InstallSnapshotResponse{Term: 1, Success: true}, err)
			})
			n2.SetHeartbeatHandler(func(rpc raft.RPC) {
				rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: c.heartbeats}, nil)
			})
			done := make(chan error)
			go func() {
				m := &raft.InstallSnapshotRequest{RPCHeader: header, Term: 1, LastLogIndex: 7, Size: 5}
				done <- n1.InstallSnapshot("n2", n2.LocalAddr(), m, &raft.InstallSnapshotResponse{},
					strings.NewReader("state"))
			}()
			heartbeat := &raft.AppendEntriesRequest{RPCHeader: header, Term: 1}
			heartbeat.Addr = []byte("n1:1") // raft's transport recognizes a heartbeat only with an address
			for {
				select {
				case err := <-done:
					require.Equal(t, c.installed, err == nil, "error: %v", err)
					require.Empty(t, n1.Needs())
					return
				case <-time.After(7 * time.Second):
					if _, failed := n1.failedSnapshots.Load(raft.ServerID("n2")); failed {
						n1.Mute(1) // ends the wait for the next attempt
						continue
					}
					require.Equal(t, map[raft.ServerID]uint64{"n2": 7}, n1.Needs())
					require.NoError(t, n1.AppendEntries("n2", n2.LocalAddr(), heartbeat, &raft.AppendEntriesResponse{}))
				}
			}
		})
	}
}

// The follower would need another snapshot after this one.
func TestASnapshotWithoutTheLogAfterItIsNotSent(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(rpc raft.RPC) {
			_, err := io.Copy(io.Discard, rpc.Reader)
			rpc.Respond(&raft.InstallSnapshotResponse{Term: 1}, err)
		})
		require.NoError(t, n1.Log.StoreLogs(logs(9, 10, 1)))
		m := &raft.InstallSnapshotRequest{RPCHeader: header, Term: 1, LastLogIndex: 7, Size: 5}
		time.AfterFunc(time.Minute, func() { n1.Mute(1) }) // ends the wait for the next attempt
		err := n1.InstallSnapshot("n2", n2.LocalAddr(), m, &raft.InstallSnapshotResponse{}, strings.NewReader("state"))
		require.ErrorIs(t, err, errLogGone)
	})
}
