package admission

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

// pair returns both ends of a connection to a new listener of p.
func pair(t *testing.T, p *Pools) (server *conn, client net.Conn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	client, err = net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = client.Close() })
	accepted, err := p.Listen(l).Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _ = accepted.Close() })
	return unwrap(accepted), client
}

func TestHTTP2IsNotReadWhileItsClientDoesNotRead(t *testing.T) {
	c, client := pair(t, smallPools())
	require.True(t, c.beginHTTP2())
	written, read := make(chan error, 1), make(chan error, 1)
	go func() {
		_, err := c.Write(make([]byte, 64<<20))
		written <- err
	}()
	_, err := client.Read(make([]byte, 1))
	require.NoError(t, err)
	_, err = client.Write(make([]byte, 1))
	require.NoError(t, err)
	go func() {
		_, err := c.Read(make([]byte, 1))
		read <- err
	}()
	select {
	case <-read:
		t.Fatal("the read has not waited")
	case <-time.After(20 * time.Millisecond):
	}
	go func() { _, _ = io.Copy(io.Discard, client) }()
	require.NoError(t, <-written)
	require.NoError(t, <-read)
}

func TestListenersShareTheLimit(t *testing.T) {
	p := smallPools()
	first, _ := pair(t, p)
	pair(t, p)
	require.Equal(t, 2, p.Connections())
	require.NoError(t, first.Close())
	require.Equal(t, 1, p.Connections())
}

// The goroutine of the first connection does not run, like those that wait in a flood.
func TestDisplacedHeadersCountUntilTheyEnd(t *testing.T) {
	p := smallPools()
	flood, _ := pair(t, p)
	flood.countHeader(p.cfg.MaxMemory)
	read := func(arrived int64) error {
		c, client := pair(t, p)
		defer c.Close()
		c.header.Store(arrived)
		_, err := client.Write([]byte("x"))
		require.NoError(t, err)
		_, err = c.Read(make([]byte, 1))
		return err
	}
	require.NoError(t, read(shortHeader))
	require.ErrorIs(t, read(shortHeader+1), net.ErrClosed)
	_ = flood.Close() // it is displaced, and so closed already
	require.NoError(t, read(shortHeader+1))
	require.Zero(t, p.headerBytes.Load())
}
