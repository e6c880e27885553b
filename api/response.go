package api

import (
	"errors"
	"fmt"
	"io"
	"math"
	"net/http"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/api/service"
)

// ContentType is the value of the header Content-Type. Responses share it, so that setting it
// allocates nothing.
type ContentType []string

// The content types.
var (
	JSON   = ContentType{"application/json"}
	Bytes  = ContentType{"application/octet-stream"}
	Events = ContentType{"text/event-stream"}
	Text   = ContentType{"text/plain; charset=utf-8"}
	HTML   = ContentType{"text/html; charset=utf-8"}
)

// ChunkSize is how many bytes of a streamed response are buffered before they are sent.
const ChunkSize = 32 << 10

// Header returns the header of the response.
func (r *Request) Header() http.Header { return r.w.Header() }

// Send sends a complete response. It returns nil: no client could get an error of the connection.
func (r *Request) Send(status int, t ContentType, body []byte) error {
	if len(body) > 1024 { // net/http counts the small ones itself
		r.Header()["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	r.Begin(status, t)
	_, _ = r.w.Write(body)
	return nil
}

// SendJSON sends r.Out as the complete response.
func (r *Request) SendJSON(status int) error {
	r.Out = append(r.Out, '\n')
	if len(r.Out) > SmallSize {
		r.claim.Owe(int64(len(r.Out)))
	}
	return r.Send(status, JSON, r.Out)
}

// Delegate lets h write the response, which counts as status 200.
func (r *Request) Delegate(h http.Handler) error {
	r.status = http.StatusOK
	h.ServeHTTP(r.w, r.r)
	return nil
}

// Begin sends the header of a response, with the caller's position.
func (r *Request) Begin(status int, t ContentType) {
	h := r.Header()
	if p, ok := r.caller.Position(); ok {
		r.s.headers.set(h, p)
	}
	h["Content-Type"] = t
	r.status = status
	r.w.WriteHeader(status)
}

// Write sends a part of the body. Every write has its own deadline: a client that reads slowly is
// served, and one that does not read is disconnected. Errors wrap service.ErrClientGone.
func (r *Request) Write(b []byte) (int, error) {
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(r.s.cfg.SendTimeout))
	n, err := r.w.Write(b)
	if err != nil {
		return n, fmt.Errorf("%w: %w", service.ErrClientGone, err)
	}
	return n, nil
}

// WriteOut writes r.Out and empties it.
func (r *Request) WriteOut() error {
	_, err := r.Write(r.Out)
	r.Out = r.Out[:0]
	return err
}

// Flush empties the buffers of net/http, with the deadline of a Write.
func (r *Request) Flush() error {
	rc := http.NewResponseController(r.w)
	_ = rc.SetWriteDeadline(time.Now().Add(r.s.cfg.SendTimeout))
	return rc.Flush()
}

// Push writes the JSON in r.Out when it is large enough. The header goes out with the first part,
// so that an earlier error gets its own status, and a small response a Content-Length.
func (r *Request) Push() error {
	if r.encodeLimit > 0 && len(r.Out) > r.encodeLimit {
		return service.ErrTooLargeToShare
	}
	if r.encodeLimit > 0 || len(r.Out) < ChunkSize {
		return nil
	}
	if r.status == 0 {
		r.claim.Owe(ChunkSize)
		r.Begin(http.StatusOK, JSON)
	}
	if r.streaming != nil {
		return r.streaming.Write(r.Context(), r.WriteOut)
	}
	return r.WriteOut()
}

// End sends the rest of the JSON after Push.
func (r *Request) End() error {
	if r.status == 0 {
		return r.SendJSON(http.StatusOK)
	}
	r.Out = append(r.Out, '\n')
	return r.WriteOut()
}

// ExtendDeadlines replaces the listener's deadlines for a request that may wait for up to d.
func (r *Request) ExtendDeadlines(d time.Duration) {
	rc := http.NewResponseController(r.w)
	// The recorder of a test has no deadlines.
	_ = rc.SetReadDeadline(time.Time{})
	_ = rc.SetWriteDeadline(time.Now().Add(d + writeTimeout))
}

// fail responds with an error. If a response has begun it closes the connection, so that the client
// does not take a part for the complete response.
func (r *Request) fail(err error) {
	if r.status != 0 {
		if !errors.Is(err, service.ErrClientGone) {
			r.log().Warn("response cut short", "error", err)
		}
		panic(http.ErrAbortHandler)
	}
	f := r.FailureOf(err)
	// Consul's API has the status 500 for some mistakes of the client.
	if f.Status == http.StatusInternalServerError && f.Code != "bad_request" && !errors.Is(err, errPanic) {
		r.log().Error("request failed", "error", err)
	}
	if f.RetryAfter > 0 {
		r.Header().Set("Retry-After", strconv.Itoa(f.RetryAfter))
	}
	if f.Status == http.StatusUnauthorized {
		r.Header().Set("Www-Authenticate", "Bearer")
	}
	r.Out = r.Out[:0]
	status, contentType := r.route.surface.Error(r, f)
	if r.arrived || r.r.ContentLength == 0 || r.r.ProtoMajor > 1 { // HTTP/2 ends the stream after the response
		_ = r.Send(status, contentType, r.Out)
		return
	}
	rc := http.NewResponseController(r.w)
	if r.keeps > usualKept && r.kept.Held() == 0 { // there is no memory to keep the header meanwhile
		r.Header()["Connection"] = closeConnection
		_ = rc.SetReadDeadline(time.Now())
		_ = r.Send(status, contentType, r.Out)
		return
	}
	_ = rc.EnableFullDuplex() // otherwise the response would wait for the body
	_ = r.Send(status, contentType, r.Out)
	_ = rc.Flush()
	r.discardBody(rc)
}

// discardTime is how long the rest of a refused request is read.
const discardTime = 10 * time.Second

// discardBody reads the rest of a refused request. Many clients read the response only after they
// have sent everything, and would lose it if the connection was closed earlier.
func (r *Request) discardBody(rc *http.ResponseController) {
	r.release()
	r.Body = nil
	r.claim.Release()
	if r.r.Header.Get("Expect") != "" {
		return // the client has not begun, and net/http closes the connection
	}
	_ = rc.SetReadDeadline(time.Now().Add(discardTime))
	r.conn.Await()
	done := r.untimed(r.conn.Work)
	_, err := io.Copy(io.Discard, r.r.Body)
	done()
	if err != nil {
		panic(http.ErrAbortHandler) // the next bytes on this connection are not a request
	}
}

// positionHeaders keeps the values that name this node and the leader, so that a response does not
// allocate them.
type positionHeaders struct {
	node   []string
	leader atomic.Pointer[[]string]
}

func (n *positionHeaders) set(h http.Header, p service.Position) {
	h["X-Konsul-Index"] = []string{strconv.FormatUint(p.Index, 10)}
	h["X-Konsul-Node"] = n.node
	if p.Stale {
		h["X-Konsul-Staleness-Ms"] = []string{staleness(p.Staleness)}
	}
	if p.Leader == "" {
		return
	}
	value := n.leader.Load()
	if value == nil || (*value)[0] != p.Leader {
		value = &[]string{p.Leader}
		n.leader.Store(value)
	}
	h["X-Konsul-Leader"] = *value
}

// staleness formats d in milliseconds, rounded up because it is an upper bound. The largest number
// means that the node has had no contact with a leader.
func staleness(d time.Duration) string {
	if d < 0 {
		return strconv.FormatInt(math.MaxInt64, 10)
	}
	ms := d / time.Millisecond
	if d%time.Millisecond > 0 {
		ms++
	}
	return strconv.FormatInt(int64(ms), 10)
}
