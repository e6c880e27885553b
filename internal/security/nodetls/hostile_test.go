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
	// connect returns a connection whose other end presents cert.
	connect := func(side func(net.Conn, *tls.Config) *tls.Conn, cert tls.Certificate) net.Conn {
		near, err := net.Dial("tcp", ln.Addr().String())
		require.NoError(t, err)
		t.Cleanup(func() { _ = near.Close() })
		far, err := ln.Accept()
		require.NoError(t, err)
		cfg := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{cert}}
		go func() {
			defer far.Close()
			_, _ = io.Copy(io.Discard, side(far, cfg))
		}()
		return near
	}
	ca.RequireBounded(ca.Node(nodetls.Name), func(cert tls.Certificate) error {
		_, _, err := ca.Peer("n1").Server(connect(tls.Client, cert), "n1")
		return err
	})
	ca.RequireBounded(ca.Node(nodetls.Name), func(cert tls.Certificate) error {
		_, err := ca.Peer("n1").Client(connect(tls.Server, cert), "n1")
		return err
	})
}
