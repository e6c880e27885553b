package fair

import (
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestDeferAcceptLetsARequestPassASilentConnection(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer l.Close()
	DeferAccept(l)

	begin := time.Now()
	silent, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer silent.Close()
	sender, err := net.Dial("tcp", l.Addr().String())
	require.NoError(t, err)
	defer sender.Close()
	_, err = sender.Write([]byte("x"))
	require.NoError(t, err)

	first, err := l.Accept()
	require.NoError(t, err)
	defer first.Close()
	if time.Since(begin) < time.Second/2 { // later the kernel also passes on the silent one
		require.Equal(t, sender.LocalAddr().String(), first.RemoteAddr().String())
	}
}
