package transport

import (
	"errors"
	"io"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// snapshotFile is a snapshot that records when it is closed.
type snapshotFile struct {
	io.Reader
	closed atomic.Bool
}

func (f *snapshotFile) Close() error {
	f.closed.Store(true)
	return nil
}

// The follower responds to heartbeats, and refuses every snapshot of 1 GiB.
func TestThePauseAfterAFailedSnapshot(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(rpc raft.RPC) { rpc.Respond(nil, errors.New("refused")) })
		n2.SetHeartbeatHandler(func(rpc raft.RPC) {
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		})
		var readiness atomic.Uint32
		n1.AskReceiver = func(raft.Server, uint64) Readiness { return Readiness(readiness.Load()) }
		// attempt returns the time until Raft could send the next snapshot, or limit.
		var done chan error
		attempt := func(limit time.Duration) time.Duration {
			file := &snapshotFile{Reader: strings.NewReader("state")}
			if done == nil {
				done = make(chan error, 1)
				m := &raft.InstallSnapshotRequest{RPCHeader: header, Term: 1, LastLogIndex: 7, Size: 1 << 30}
				response := new(raft.InstallSnapshotResponse)
				go func() { done <- n1.InstallSnapshot("n2", n2.LocalAddr(), m, response, file) }()
				defer func() { require.True(t, file.closed.Load(), "the file keeps its disk space") }()
			}
			heartbeat := &raft.AppendEntriesRequest{RPCHeader: header, Term: 1}
			heartbeat.Addr = []byte("n1:1")
			for begin := time.Now(); time.Since(begin) < limit; {
				select {
				case err := <-done:
					require.Error(t, err)
					done = nil
					return time.Since(begin)
				case <-time.After(time.Second):
					err := n1.AppendEntries("n2", n2.LocalAddr(), heartbeat, new(raft.AppendEntriesResponse))
					require.NoError(t, err)
				}
			}
			return limit
		}

		for _, want := range []float64{4, 8, 16, 32, 64, 128, 256, 512, 600, 600} {
			require.InDelta(t, want, attempt(time.Hour).Seconds(), 2)
		}
		readiness.Store(uint32(LacksSpace))
		require.Equal(t, time.Hour, attempt(time.Hour))
		readiness.Store(uint32(Recovered))
		require.Less(t, attempt(time.Hour), 3*time.Second)
	})
}
