package fair

import (
	"net"
	"strconv"
	"testing"

	"github.com/stretchr/testify/require"
)

// closeRecorder is a connection that can only be closed.
type closeRecorder struct {
	net.Conn
	closed bool
}

func (c *closeRecorder) Close() error {
	c.closed = true
	return nil
}

func connect(l *Connections, address string) *closeRecorder {
	c := new(closeRecorder)
	l.Add(c, Tenant{Member: address}, 1)
	return c
}

func TestAFloodDisplacesItsOwnConnections(t *testing.T) {
	l := NewConnections(80)
	other, named, pinned := connect(l, "other"), connect(l, "flood"), connect(l, "flood")
	first := connect(l, "flood")
	l.Assign(named, alice)
	l.Pin(pinned, 1)
	for range 1000 {
		require.False(t, connect(l, "flood").closed)
	}
	require.EqualValues(t, 80, l.Used())
	require.True(t, first.closed)
	require.False(t, other.closed || named.closed || pinned.closed)

	l.Pin(pinned, -1)
	for range 80 {
		connect(l, "flood")
	}
	require.True(t, pinned.closed)
}

// The clients behind a load balancer have more connections than each address of this flood.
func TestNewConnectionsOutlastAFloodFromManyAddresses(t *testing.T) {
	l := NewConnections(80)
	for i := range 1000 {
		connect(l, strconv.Itoa(i))
	}
	clients := []*closeRecorder{connect(l, "balancer"), connect(l, "balancer"), connect(l, "balancer")}
	for i := range 1000 {
		connect(l, strconv.Itoa(i))
		if i == 5 {
			for _, c := range clients {
				l.Assign(c, alice)
			}
		}
	}
	for _, c := range clients {
		require.False(t, c.closed)
	}
}
