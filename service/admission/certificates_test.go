package admission

import (
	"crypto/tls"
	"io"
	"net"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
)

func TestTheCertificatesOfClientsAreBounded(t *testing.T) {
	ca := certstest.New(t)
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	secure := tls.NewListener(smallPools().Listen(ln), Secure(&tls.Config{
		Certificates: []tls.Certificate{ca.Padded(ca.Node("node"), 0)},
		ClientAuth:   tls.VerifyClientCertIfGiven, ClientCAs: ca.Trust().RootCAs, SessionTicketsDisabled: true,
	}))
	defer secure.Close()
	// upload returns the server's error for a client that sends more than a handshake may have.
	upload := func(certs ...tls.Certificate) error {
		cfg := ca.Trust()
		cfg.Certificates = certs
		cfg.NextProtos = []string{"h2"} // nothing else counts the bytes of such a client
		go func() {
			if conn, err := tls.Dial("tcp", ln.Addr().String(), cfg); err == nil {
				_, _ = conn.Write(make([]byte, 64<<10))
				_ = conn.Close()
			}
		}()
		conn, err := secure.Accept()
		require.NoError(t, err)
		defer conn.Close()
		_, err = io.Copy(io.Discard, conn)
		return err
	}
	require.NoError(t, upload())
	ca.RequireBounded(ca.User("user", time.Hour), func(cert tls.Certificate) error { return upload(cert) })
}
