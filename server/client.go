package server

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/server/config"
)

// newClient returns the node's own client. It does not use the API's port, which may require a
// client certificate that the node does not have.
func (s *Server) newClient(token string) (*client.Client, error) {
	own := s.localAPI()
	// Cluster.Node shares the transport, so other addresses need real connections.
	dialer := &net.Dialer{Timeout: 5 * time.Second}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if addr == own {
			return s.local.dial()
		}
		return dialer.DialContext(ctx, network, addr)
	}
	dialTLS := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if "https://"+addr == own {
			return s.local.dial()
		}
		secure := tls.Dialer{NetDialer: dialer}
		if s.creds.api != nil {
			secure.Config = s.creds.api.Client()
		}
		return secure.DialContext(ctx, network, addr)
	}
	c, err := client.New(client.Config{
		Addresses: []string{own},
		Token:     token,
		FailFast:  true, // a closed node never starts again
		HTTPClient: &http.Client{Transport: &http.Transport{
			DialContext:           dial,
			DialTLSContext:        dialTLS,
			MaxIdleConnsPerHost:   256,
			IdleConnTimeout:       90 * time.Second,
			DisableCompression:    true,
			ExpectContinueTimeout: apicall.ExpectContinueTimeout,
		}},
	})
	if err != nil {
		return nil, fmt.Errorf("%w: creating the node's client: %w", config.ErrInvalid, err)
	}
	return c, nil
}
