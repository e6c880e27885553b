package nodetls_test

import (
	"crypto/tls"
	"io"
	"net"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/security/nodetls"
)

func TestTheCertificatesOfTheOtherEndAreBounded(t *testing.T) {
	ca := certstest.New(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	defer ln.Close()
	for uris, refusal := range certstest.Paddings {
		cfg := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{ca.Padded(ca.Node(nodetls.Name), uris)}}
		// connect returns a connection whose other end has those certificates.
		connect := func(side func(net.Conn, *tls.Config) *tls.Conn) net.Conn {
			near, err := net.Dial("tcp", ln.Addr().String())
			require.NoError(t, err)
			t.Cleanup(func() { _ = near.Close() })
			far, err := ln.Accept()
			require.NoError(t, err)
			go func() {
				defer far.Close()
				_, _ = io.Copy(io.Discard, side(far, cfg))
			}()
			return near
		}
		_, _, incoming := ca.Peer("n1").Server(connect(tls.Client), "n1")
		_, outgoing := ca.Peer("n1").Client(connect(tls.Server), "n1")
		for _, err := range []error{incoming, outgoing} {
			if refusal == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, refusal)
			}
		}
	}
}
