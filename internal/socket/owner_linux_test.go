package socket

import (
	"io"
	"net"
	"os"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestPeerUserNeedsAnOpenPeer(t *testing.T) {
	for _, addr := range []string{"127.0.0.1:0", "[::1]:0"} {
		t.Run(addr, func(t *testing.T) {
			l, err := net.Listen("tcp", addr)
			if err != nil {
				t.Skip("this machine lacks the address:", err)
			}
			defer l.Close()
			client, err := net.Dial("tcp", l.Addr().String())
			require.NoError(t, err)
			server, err := l.Accept()
			require.NoError(t, err)
			defer server.Close()
			uid, err := PeerUser(Wrap(server))
			require.NoError(t, err)
			require.Equal(t, os.Geteuid(), uid)

			require.NoError(t, client.Close())
			_, err = io.ReadAll(server)
			require.NoError(t, err)
			_, err = PeerUser(server)
			require.ErrorIs(t, err, errNoPeer)
		})
	}
}
