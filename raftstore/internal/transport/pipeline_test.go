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

// The leader of term 3 has its entry 2 in flight, when a later leader replaces its log with entries
// of term 2. Raft may build one more message from that log. The follower refuses it, but would
// accept its entry as the continuation of the entry in flight.
func TestAPipelineJoinsNoEntriesOfTwoLogs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		terms := []uint64{1} // of the follower's entries
		n1, r, n2 := pair(t, func(rpc raft.RPC) {
			time.Sleep(40 * ms)
			mu.Lock()
			defer mu.Unlock()
			m := rpc.Command.(*raft.AppendEntriesRequest)
			matches := terms[m.PrevLogEntry-1] == m.PrevLogTerm
			if matches {
				terms = terms[:m.PrevLogEntry]
				for _, entry := range m.Entries {
					terms = append(terms, entry.Term)
				}
			}
			rpc.Respond(&raft.AppendEntriesResponse{Term: 3, Success: matches}, nil)
		})
		secondAndThird := func(term uint64) []*raft.Log {
			return []*raft.Log{{Index: 2, Term: term}, {Index: 3, Term: term}}
		}
		own, replaced := secondAndThird(3), secondAndThird(2)
		r.later.Store(2)
		require.NoError(t, n1.Log.StoreLogs(own))
		n1.MaxEntries = 8
		n1.LastLog = func() (term, index uint64) { return 3, 3 }
		n1.Acks.received("n2", 3, ack{sent: time.Now().Add(-40 * ms)}) // n2 is distant
		opened, err := n1.AppendEntriesPipeline("n2", n2.LocalAddr())
		require.NoError(t, err)
		defer opened.Close()
		p := opened.(*pipeline)
		p.window.Observe(42*ms, 40*ms)
		p.responses = make(chan raft.AppendFuture, 2) // the test does not read them

		m := raft.AppendEntriesRequest{RPCHeader: header, Term: 3, PrevLogEntry: 1, PrevLogTerm: 1, Entries: own[:1:1]}
		_, err = p.AppendEntries(&m, nil)
		require.NoError(t, err)
		require.Equal(t, 1, p.window.InFlight(), "the test shows nothing")
		r.later.Add(1)
		late := m
		late.PrevLogEntry = 2
		late.PrevLogTerm = 2
		late.Entries = replaced[1:]
		_, err = p.AppendEntries(&late, nil)
		require.Error(t, err)

		time.Sleep(time.Second)
		mu.Lock()
		defer mu.Unlock()
		require.NotContains(t, terms, uint64(2), "the follower has entries of two logs")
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
