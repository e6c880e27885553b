package admission

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/fair"
)

// stream is one request on an HTTP/2 connection. A client may be stalled on one stream and busy on
// others, so each stream has its own timer. The connection counts as stalled when the node waits
// for the client in all of them. It is also the writer of the response, because HTTP/2's flow
// control stops a write that the connection itself would accept.
type stream struct {
	http.ResponseWriter
	conn    *conn
	stalled mono.Instant
	inBody  atomic.Bool

	mu   sync.Mutex
	done bool
}

func newStream(c *conn, w http.ResponseWriter) *stream {
	c.work(1)
	return &stream{ResponseWriter: w, conn: c}
}

// work counts requests that do not wait for the client.
func (c *conn) work(by int) {
	c.counted.Lock()
	defer c.counted.Unlock()
	c.working += by
	if c.working > 0 {
		c.stalled.Clear()
	} else {
		c.stalled.Set(time.Now())
	}
}

// awaitSlot implements Client.
func (s *stream) awaitSlot(ctx context.Context, tenant fair.Tenant) bool {
	return s.conn.awaitSlot(ctx, tenant)
}

// awaited implements Client.
func (s *stream) awaited() bool {
	_, waits := s.stalled.Since()
	return waits
}

// AwaitBody implements Client.
func (s *stream) AwaitBody() {
	s.inBody.Store(true)
	s.wait()
}

// EndWait implements Client.
func (s *stream) EndWait() {
	s.stalled.Clear()
	s.inBody.Store(false)
	s.conn.work(1)
}

func (s *stream) wait() {
	s.stalled.Set(time.Now())
	s.conn.work(-1)
}

// Write implements http.ResponseWriter.
func (s *stream) Write(p []byte) (int, error) {
	s.wait()
	defer s.EndWait()
	return s.ResponseWriter.Write(p)
}

// FlushError is for http.ResponseController.
func (s *stream) FlushError() error {
	s.wait()
	defer s.EndWait()
	return http.NewResponseController(s.ResponseWriter).Flush()
}

// Unwrap is for http.ResponseController.
func (s *stream) Unwrap() http.ResponseWriter { return s.ResponseWriter }

// Stalled implements Client.
func (s *stream) Stalled() time.Duration {
	if stalled, _ := s.stalled.Since(); stalled > stallGrace {
		return stalled
	}
	return 0
}

// Cut implements Client. The other streams of the connection continue, unless the client reads none
// of them.
func (s *stream) Cut() {
	s.mu.Lock()
	defer s.mu.Unlock()
	rc := http.NewResponseController(s.ResponseWriter)
	switch {
	case s.done: // the writer must not be used any more
	case s.inBody.Load():
		_ = rc.SetReadDeadline(time.Unix(1, 0))
	case s.conn.Stalled() > 0:
		_ = s.conn.Conn.Close()
	default:
		_ = rc.SetWriteDeadline(time.Unix(1, 0))
		time.AfterFunc(resetTimeout, s.closeUnlessDone)
	}
}

// resetTimeout is how long a stream may take to end after Cut. Its write returns only when the
// connection has accepted the reset, and the handler keeps its memory until then.
const resetTimeout = time.Second

func (s *stream) closeUnlessDone() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.done {
		_ = s.conn.Conn.Close()
	}
}

// endRequest implements Client.
func (s *stream) endRequest() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = true
	s.conn.work(-1)
}
