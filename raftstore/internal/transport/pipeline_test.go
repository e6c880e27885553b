package transport

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// forgotten is a connection that a firewall forgets: its data is lost without an error.
type forgotten struct {
	net.Conn
	lost *atomic.Bool
}

func (c forgotten) Write(b []byte) (int, error) {
	if c.lost.Load() {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

func TestAPipelineWaitsOnlyOnceForConnectionsThatAreLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, n2 := pair(t, func(rpc raft.RPC) {
			time.Sleep(ms)
			rpc.Respond(&raft.AppendEntriesResponse{Term: 1, Success: true}, nil)
		})
		var lost atomic.Bool
		n1.Dialer.Wrap = func(conn net.Conn, _ string) (net.Conn, error) {
			if lost.Load() {
				return conn, nil
			}
			return forgotten{conn, &lost}, nil
		}
		n1.MaxEntries = 8
		n1.LastLog = func() (term, index uint64) { return 1, 1 }
		n1.Acks.received("n2", 1, ack{sent: time.Now().Add(-40 * ms)}) // n2 is distant
		m := &raft.AppendEntriesRequest{RPCHeader: header, Term: 1, PrevLogEntry: 1, PrevLogTerm: 1}
		var calls sync.WaitGroup
		for range maxPool { // each leaves an idle connection
			calls.Go(func() {
				assert.NoError(t, n1.exchange("n2", n2.LocalAddr(), m, new(raft.AppendEntriesResponse)))
			})
		}
		calls.Wait()
		p, err := n1.AppendEntriesPipeline("n2", n2.LocalAddr())
		require.NoError(t, err)
		defer p.Close()

		lost.Store(true)
		calls.Go(func() {
			_, err := p.AppendEntries(m, nil)
			assert.ErrorIs(t, err, errPipelineEnded)
		})
		select {
		case f := <-p.Consumer():
			require.True(t, f.Response().Success)
		case <-time.After(ioTimeout + time.Second):
			t.Fatal("the message waits for a second timeout")
		}
		calls.Wait()
	})
}

// The other node is frozen: its kernel accepts the connection, but no handshake follows.
func TestAClosedTransportDialsNoMore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n1, _, _ := pair(t, func(raft.RPC) {})
		frozen, err := bubble.Network{}.Listen("tcp", "127.0.0.1:0")
		require.NoError(t, err)
		defer frozen.Close()
		go func() { _, _ = frozen.Accept() }()
		require.NoError(t, n1.Close())
		begin := time.Now()
		_, err = n1.streams.Dial(peerAt("n3", raft.ServerAddress(frozen.Addr().String())), ioTimeout)
		require.ErrorIs(t, err, net.ErrClosed)
		require.Zero(t, time.Since(begin))
	})
}
