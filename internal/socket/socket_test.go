package socket

import (
	"bytes"
	"crypto/rand"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// pair returns the ends of a TCP connection.
func pair(t *testing.T) (wrapped net.Conn, other *net.TCPConn) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	client, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	server, err := l.Accept()
	require.NoError(t, err)
	t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return Wrap(client), server.(*net.TCPConn)
}

func TestAllBytesArriveInOrder(t *testing.T) {
	want := make([]byte, 1<<20)
	_, _ = rand.Read(want)
	for _, size := range []int{1000, 30_000, len(want)} {
		c, other := pair(t)
		go func() {
			defer c.Close()
			for part := range slices.Chunk(want, size) {
				_, _ = c.Write(part) // the reader notices a failure
			}
		}()
		got, err := io.ReadAll(Wrap(other))
		require.NoError(t, err)
		require.True(t, bytes.Equal(want, got), "writes of %d bytes", size)
	}
}

func TestAWriteWaitsUntilItsDeadlineAndCountsItsBytes(t *testing.T) {
	c, other := pair(t)
	require.NoError(t, c.SetWriteDeadline(time.Now().Add(30*time.Millisecond)))
	part := make([]byte, 30_000)
	sent := 0
	for {
		n, err := c.Write(part)
		sent += n
		if n < len(part) {
			require.ErrorIs(t, err, os.ErrDeadlineExceeded)
			break
		}
	}
	require.NoError(t, c.Close())
	received, err := io.Copy(io.Discard, other)
	require.NoError(t, err)
	require.EqualValues(t, sent, received)
}

// net/http recognizes a client that has left by the type and the operation of the error.
func TestErrorsAreThoseOfPackageNet(t *testing.T) {
	c, other := pair(t)
	wantRead := func(want error) {
		t.Helper()
		_, err := c.Read(make([]byte, 1))
		require.ErrorIs(t, err, want)
		var failure *net.OpError
		require.ErrorAs(t, err, &failure)
		require.Equal(t, "read", failure.Op)
	}
	require.NoError(t, c.SetReadDeadline(time.Now().Add(time.Millisecond)))
	wantRead(os.ErrDeadlineExceeded)

	require.NoError(t, c.SetReadDeadline(time.Time{}))
	require.NoError(t, other.SetLinger(0))
	require.NoError(t, other.Close())
	wantRead(syscall.ECONNRESET)
	_, err := c.Write([]byte{1})
	require.ErrorIs(t, err, syscall.EPIPE)

	require.NoError(t, c.Close())
	wantRead(net.ErrClosed)
}
