package api_test

import (
	"bytes"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// dial returns a connection from an address that offers the protocols.
func (s *secureServer) dial(from string, protocols ...string) *tls.Conn {
	s.t.Helper()
	socket, err := bubble.Network{From: from}.DialContext(s.t.Context(), "tcp", s.Addr)
	require.NoError(s.t, err)
	s.t.Cleanup(func() { _ = socket.Close() })
	conn := tls.Client(socket, &tls.Config{
		InsecureSkipVerify: true,
		NextProtos:         protocols,
		CurvePreferences:   []tls.CurveID{tls.X25519},
	})
	require.NoError(s.t, conn.Handshake())
	return conn
}

// The types of HTTP/2 frames.
const headersFrame, resetFrame, settingsFrame = 1, 3, 4

func frame(kind, flags byte, stream int, payload string) string {
	size := binary.BigEndian.AppendUint32(nil, uint32(len(payload)))[1:]
	return string(binary.BigEndian.AppendUint32(append(size, kind, flags), uint32(stream))) + payload
}

// unreadStreams sends n requests with additional fields in HPACK. Their streams have no window, so
// the server cannot send a body.
func (s *secureServer) unreadStreams(from string, n int, fields string) *tls.Conn {
	s.t.Helper()
	const endsRequest, get = 5, "\x82\x87\x04\x0c/health/live\x01\x01a"
	text := "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(settingsFrame, 0, 0, "\x00\x04\x00\x00\x00\x00")
	for i := range n {
		text += frame(headersFrame, endsRequest, 1+2*i, get+fields)
	}
	conn := s.dial(from, "h2")
	_, err := io.WriteString(conn, text)
	require.NoError(s.t, err)
	synctest.Wait()
	return conn
}

// drain returns what has arrived on conn, and whether the server has closed it.
func drain(conn *tls.Conn) (got []byte, closed bool) {
	_ = conn.SetReadDeadline(time.Now().Add(time.Millisecond))
	got, err := io.ReadAll(conn)
	return got, !errors.Is(err, os.ErrDeadlineExceeded)
}

func TestALargeFrameIsRefusedBeforeItArrives(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		conn := secure(t, apitest.Config{}).unreadStreams("10.0.0.66", 0, "")
		_, err := io.WriteString(conn, frame(headersFrame, 0, 1, strings.Repeat("a", 17<<10))[:9])
		require.NoError(t, err)
		time.Sleep(2 * time.Second) // the server waits a second after GOAWAY
		_, closed := drain(conn)
		require.True(t, closed)
	})
}

func TestFurtherClientsGetHTTP1(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := secure(t, apitest.Config{HTTP: api.Config{MaxMemory: 1 << 20}})
		var last *tls.Conn
		for range 16 {
			last = s.dial("10.0.0.66", "h2")
		}
		require.Equal(t, "http/1.1", s.dial("10.0.0.1", "h2", "http/1.1").ConnectionState().NegotiatedProtocol)
		require.NoError(t, last.Close())
		synctest.Wait()
		require.Equal(t, "h2", s.dial("10.0.0.1", "h2", "http/1.1").ConnectionState().NegotiatedProtocol)
	})
}

// net/http keeps a stream after its handler has returned, until its response is sent.
func TestUnreadSmallResponsesAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		got, _ := drain(secure(t, apitest.Config{}).unreadStreams("10.0.0.66", 102, ""))
		require.Equal(t, 2, bytes.Count(got, []byte{0, 0, 4, resetFrame, 0}))
	})
}

func TestUnreadResponsesKeepLargeHeadersInTheBudget(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := secure(t, apitest.Config{HTTP: api.Config{MaxMemory: 128 << 10}})
		got, _ := drain(s.unreadStreams("10.0.0.66", 4, "\x40\x01a\x00"+strings.Repeat("\xbe", 490)))
		require.Equal(t, 2, bytes.Count(got, []byte{0, 0, 4, resetFrame, 0}), "two headers fit into the quotas")
	})
}

func TestUnfinishedHeadersOverTLSAreBounded(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := secure(t, apitest.Config{HTTP: api.Config{MaxMemory: 2 << 20}})
		begin := func(from string, n int) *tls.Conn {
			conn := s.dial(from)
			_, err := io.WriteString(conn, "GET / HTTP/1.1\r\n"+headerFields(n))
			require.NoError(t, err)
			synctest.Wait()
			return conn
		}
		other, first := begin("10.0.0.1", 490), begin("10.0.0.66", 200)
		require.Greater(t, s.metric("konsul_http_memory_bytes"), 48e3)
		for range 100 {
			begin("10.0.0.66", 200)
		}
		for conn, want := range map[*tls.Conn]bool{other: false, first: true} {
			_, closed := drain(conn)
			require.Equal(t, want, closed)
		}
	})
}
