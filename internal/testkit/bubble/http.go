package bubble

import (
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
)

// Listen listens on a free port of Network until the test ends.
func Listen(t testing.TB) net.Listener {
	t.Helper()
	l, err := Network{}.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// NewServer is httptest.NewServer on Network. The server ends with the test.
func NewServer(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	return Serve(t, Listen(t), &http.Server{Handler: h})
}

// Serve is NewServer for a given listener and configuration.
func Serve(t testing.TB, l net.Listener, config *http.Server) *httptest.Server {
	t.Helper()
	s := &httptest.Server{Listener: l, Config: config}
	s.Start()
	s.Client().Transport.(*http.Transport).DialContext = Network{}.DialContext
	t.Cleanup(s.Close)
	return s
}
