package peer

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// countedNode is a node whose method echo counts its calls, and a client whose data can be delayed.
type countedNode struct {
	addr         string
	client       *Client
	calls, delay atomic.Int64
}

func startCountedNode(t *testing.T) *countedNode {
	t.Helper()
	n, s := new(countedNode), NewServer()
	s.Handle(echo, wideBounds, func(context.Context, string, []byte) ([]byte, error) {
		n.calls.Add(1)
		return nil, nil
	})
	l, err := Listen(Options{
		Network: bubble.Network{}, BindAddr: "127.0.0.1:0", Identity: who{"server", "c"}, Logger: hclog.NewNullLogger(),
	}, s)
	require.NoError(t, err)
	t.Cleanup(func() { _ = l.Close() })
	n.addr = l.Addr().String()
	network := bubble.Network{Latency: func(string) time.Duration { return time.Duration(n.delay.Load()) }}
	n.client = NewClient(&Dialer{Identity: who{"client", "c"}, Network: network})
	t.Cleanup(n.client.Close)
	require.NoError(t, n.call(t, time.Second))
	return n
}

func (n *countedNode) call(t *testing.T, timeout time.Duration) error {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), timeout)
	defer cancel()
	_, err := n.client.Call(ctx, "server", n.addr, echo, nil)
	return err
}

func (n *countedNode) conn() *clientConn { return n.client.links[target{"server", n.addr}].conn }

func TestARequestDoesNotStartAfterItsDeadline(t *testing.T) {
	for delay, calls := range map[time.Duration]int64{2900 * time.Millisecond: 2, 3100 * time.Millisecond: 1} {
		bubble.Serial(t, func(t *testing.T) {
			n := startCountedNode(t)
			synctest.Sleep(time.Hour) // an idle connection needs no pings
			n.delay.Store(int64(delay))
			require.ErrorIs(t, n.call(t, 3*time.Second), ErrInterrupted)
			synctest.Sleep(time.Minute)
			require.Equal(t, calls, n.calls.Load(), "with a delay of %v", delay)
		})
	}
}

func TestClocksThatDriftFailNoRequest(t *testing.T) {
	for _, drift := range []time.Duration{-time.Minute, time.Minute} {
		bubble.Serial(t, func(t *testing.T) {
			n := startCountedNode(t)
			synctest.Sleep(time.Hour)
			n.conn().opened = n.conn().opened.Add(drift)
			require.NoError(t, n.call(t, time.Second))
			require.Equal(t, int64(2), n.calls.Load())

			n.delay.Store(int64(2 * time.Second))
			require.ErrorIs(t, n.call(t, time.Second), ErrInterrupted)
			synctest.Sleep(time.Minute)
			require.Equal(t, int64(2), n.calls.Load(), "the deadline still holds after a drift of %v", drift)
		})
	}
}

// The previous version sends no frameClock, and no ping while it is idle.
func TestARequestWithoutAClockIsNeverLate(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := startCountedNode(t)
		conn, err := n.client.dialer.DialNode(t.Context(), "server", n.addr, KindRPC)
		require.NoError(t, err)
		defer conn.Close()
		synctest.Sleep(time.Hour)
		_, err = conn.Write(appendRequest(nil, 1, echo, 1000, nil))
		require.NoError(t, err)
		response, err := readFrame(conn)
		require.NoError(t, err)
		require.Equal(t, byte(frameResponse), response.typ)
	})
}
