package harness

import (
	"bufio"
	"io"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
)

// EventProxy starts a proxy of the API at address and returns the proxy's address. For each
// frame of an event stream, change returns what to send instead, and whether the stream
// continues. It is called from one goroutine per stream.
func EventProxy(t testing.TB, address string, change func(frame string) (string, bool)) string {
	t.Helper()
	target := &url.URL{Scheme: "http", Host: address}
	proxy := httputil.NewSingleHostReverseProxy(target)
	proxy.ErrorLog = hclog.NewNullLogger().StandardLogger(nil) // cut streams are intended
	proxy.ModifyResponse = func(resp *http.Response) error {
		if strings.HasPrefix(resp.Header.Get("Content-Type"), "text/event-stream") {
			resp.Body = &changedStream{Closer: resp.Body, r: bufio.NewReader(resp.Body), change: change}
		}
		return nil
	}
	server := httptest.NewServer(proxy)
	t.Cleanup(func() {
		server.CloseClientConnections()
		server.Close()
	})
	return server.URL
}

// changedStream is the body of a modified event stream.
type changedStream struct {
	io.Closer
	r      *bufio.Reader
	change func(string) (string, bool)
	rest   string
	ended  bool
}

func (s *changedStream) Read(p []byte) (int, error) {
	for s.rest == "" {
		if s.ended {
			return 0, io.ErrUnexpectedEOF
		}
		var frame strings.Builder
		for line := "-"; line != "\n"; {
			var err error
			line, err = s.r.ReadString('\n')
			if err != nil {
				return 0, err
			}
			frame.WriteString(line)
		}
		out, more := s.change(frame.String())
		s.rest, s.ended = out, !more
	}
	n := copy(p, s.rest)
	s.rest = s.rest[n:]
	return n, nil
}
