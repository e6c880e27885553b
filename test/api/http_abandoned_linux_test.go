package api_test

import (
	"bufio"
	"crypto/tls"
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/socket"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// freezer is a listener whose connections return no data while it is frozen, as in a stopped
// process. The kernel keeps receiving.
type freezer struct {
	net.Listener
	mu     sync.Mutex
	thawed chan struct{} // nil before the first freeze
}

func (f *freezer) freeze() (thaw func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.thawed = make(chan struct{})
	return func() { close(f.thawed) }
}

func (f *freezer) Accept() (net.Conn, error) {
	c, err := f.Listener.Accept()
	return frozenConn{c, f}, err
}

type frozenConn struct {
	net.Conn
	freezer *freezer
}

func (c frozenConn) State() socket.State { return socket.StateOf(c.Conn) }

func (c frozenConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.freezer.mu.Lock()
	thawed := c.freezer.thawed
	c.freezer.mu.Unlock()
	if thawed != nil {
		<-thawed
	}
	return n, err
}

func sendRaw(t *testing.T, l net.Listener, request string) net.Conn {
	t.Helper()
	conn, err := bubble.Network{}.DialContext(t.Context(), "tcp", l.Addr().String())
	require.NoError(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	_, err = io.WriteString(conn, request)
	require.NoError(t, err)
	return conn
}

func startFreezable(t *testing.T) (*freezer, *apitest.Local) {
	t.Helper()
	node, f := apitest.NewLocal(t), &freezer{Listener: bubble.Listen(t)}
	s := apitest.New(apitest.Config{}, node, nil)
	bubble.Serve(t, s.Limit(f), s.HTTPServer())
	return f, node
}

func TestAWriteThatWaitedInTheSocket(t *testing.T) {
	const bulk = `{"ops":[{"op":"set","key":"k","value":"old"}]}`
	asPost := strings.NewReplacer("PUT", "POST", "text/plain", "application/json")
	requests := map[string]string{
		"a put":  rawPut("/kv/k", 3, "old"),
		"a bulk": asPost.Replace(rawPut("/bulk", len(bulk), bulk)),
	}
	for name, c := range map[string]struct {
		frozen          time.Duration
		closes, applied bool
	}{
		"is applied while its client waits":          {frozen: 9 * time.Second, applied: true},
		"is dropped after its client has closed":     {frozen: 20 * time.Millisecond, closes: true},
		"is dropped after a long silence":            {frozen: 11 * time.Second},
		"is applied if its client closes right away": {closes: true, applied: true},
	} {
		for kind, request := range requests {
			t.Run(kind+" "+name, func(t *testing.T) {
				bubble.Test(t, func(t *testing.T) {
					f, node := startFreezable(t)
					before, thaw := node.Published(), f.freeze()
					conn := sendRaw(t, f, request)
					if c.closes {
						require.NoError(t, conn.Close())
					}
					synctest.Sleep(c.frozen)
					thaw()
					synctest.Wait()
					require.Equal(t, c.applied, node.Published() > before)
				})
			})
		}
	}
}

// The rest of a large body arrives only when the node reads again, and the FIN after it.
func TestALargeAbandonedWriteDoesNotLookNew(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, node := startFreezable(t)
		before, thaw, request := node.Published(), f.freeze(), rawPut("/kv/k", 100<<10, strings.Repeat("x", 100<<10))
		conn := sendRaw(t, f, request[:64<<10])
		synctest.Sleep(time.Second)
		thaw()
		synctest.Wait()
		thaw = f.freeze()
		_, err := io.WriteString(conn, request[64<<10:])
		require.NoError(t, err)
		require.NoError(t, conn.Close())
		thaw()
		synctest.Wait()
		require.Equal(t, before, node.Published(), "an abandoned write is applied")
	})
}

func TestASlowUploadIsNotAbandoned(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		f, _ := startFreezable(t)
		conn := sendRaw(t, f, rawPut("/kv/k", 2, "a"))
		synctest.Sleep(30 * time.Second)
		_, err := io.WriteString(conn, "b")
		require.NoError(t, err)
		response, err := http.ReadResponse(bufio.NewReader(conn), nil)
		require.NoError(t, err)
		defer response.Body.Close()
		require.Equal(t, http.StatusOK, response.StatusCode)
	})
}

func TestTheKernelReportsAnAbandonedWrite(t *testing.T) {
	t.Parallel()
	f, node := startFreezable(t)
	before, thaw := node.Published(), f.freeze()
	conn := sendRaw(t, f, rawPut("/kv/k", 3, "old"))
	require.NoError(t, conn.(*net.TCPConn).CloseWrite())
	time.Sleep(50 * time.Millisecond) // the request must age
	thaw()
	_, err := io.ReadAll(conn)
	require.NoError(t, err)
	require.Equal(t, before, node.Published(), "an abandoned write is applied")
}

// http2Frame encodes a frame of RFC 9113, section 4.1.
func http2Frame(kind, flags byte, stream uint32, body string) string {
	head := append(binary.BigEndian.AppendUint32(nil, uint32(len(body)))[1:], kind, flags)
	return string(binary.BigEndian.AppendUint32(head, stream)) + body
}

func TestAWriteWhoseStreamIsResetIsDropped(t *testing.T) {
	t.Parallel()
	const data, headers, reset, settings, ping, endStream, endHeaders = 0, 1, 3, 4, 6, 1, 4
	node, f, ca := apitest.NewLocal(t), &freezer{Listener: bubble.Listen(t)}, certstest.New(t)
	s, files := apitest.New(apitest.Config{}, node, nil), ca.Node("localhost")
	server := s.HTTPServer()
	server.TLSConfig = api.LimitTLS(new(tls.Config))
	var handlers sync.WaitGroup
	const streams = 50
	handlers.Add(streams)
	server.Handler = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer handlers.Done()
		s.ServeHTTP(w, r)
	})
	go func() { _ = server.ServeTLS(s.Limit(f), files.Cert, files.Key) }()
	defer server.Close()
	trust := ca.Trust()
	trust.NextProtos, trust.ServerName = []string{"h2"}, "localhost"
	conn, err := (&tls.Dialer{Config: trust}).DialContext(testkit.Context(t), "tcp", f.Addr().String())
	require.NoError(t, err)
	defer conn.Close()
	_, err = io.WriteString(conn, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+http2Frame(settings, 0, 0, ""))
	require.NoError(t, err)

	var block, puts, resets string
	for _, field := range [][2]string{
		{":method", "PUT"}, {":scheme", "https"}, {":authority", "localhost"}, {":path", "/kv/k"},
	} {
		block += fmt.Sprintf("\x00%c%s%c%s", len(field[0]), field[0], len(field[1]), field[1])
	}
	for id := uint32(1); id < 2*streams; id += 2 {
		puts += http2Frame(headers, endHeaders, id, block) + http2Frame(data, endStream, id, "old")
		resets += http2Frame(reset, 0, id, "\x00\x00\x00\x08")
	}
	// The pings give the handlers time to run before the resets are read.
	pings := strings.Repeat(http2Frame(ping, 1, 0, "12345678"), 500)
	before, thaw := node.Published(), f.freeze()
	_, err = io.WriteString(conn, puts+pings+resets)
	require.NoError(t, err)
	thaw()
	handlers.Wait()
	require.Equal(t, before, node.Published(), "an abandoned write is applied")
}

func TestAPostStandsForTheMethodThatItNames(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	s.Post("/kv/k?cas=0&method=PUT", `{"value":"v"}`).Want(200)
	s.Post("/kv/k?method=PUT&cas=0", `{"value":"w"}`).Want(409)
	for _, query := range []string{"method=GET", "method=delete", "method=PUT&method=DELETE"} {
		s.Post("/kv/k?"+query, `{"value":"w"}`).Want(400, "bad_request")
	}
	s.Get("/kv/k?method=DELETE").Want(400, "bad_request")
	require.Equal(t, "v", s.Get("/kv/k").Want(200).String("value"))
	s.Post("/kv/k?method=DELETE", "").Want(200)
	s.Get("/kv/k").Want(404)
}
