package api

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"runtime/debug"
	"strconv"
	"time"

	"github.com/neogan74/konsul/api/internal/conns"
)

// keepBuffer is the largest buffer, in bytes, that goes back to the pool.
const keepBuffer = 64 << 10

// call is one request being served. Calls are pooled: nothing of a call may be used after its handler
// has returned.
type call struct {
	s     *Server
	route *route
	r     *http.Request
	id    []string // of the request, as the value of a header

	access
	allowed allowedView // what view returns while requests need tokens

	key     []byte // of /kv/{key}, decoded
	query   query
	body    []byte // what readBody read
	arrived bool   // the whole body was read

	w      http.ResponseWriter
	out    []byte // what is not sent yet
	status int    // sent; 0 = nothing yet
	index  uint64 // X-Konsul-Index; 0 = none

	// now is the cluster time from which expires_in is computed, once it is known.
	now      int64
	nowKnown bool

	counts counts
	waited time.Duration // spent waiting for a change, not working
	conn   conns.Client
	claim  *conns.Claim // the memory for body and answer
	place  *place       // in the limit for long requests

	names     names // for the audit log
	unaudited bool  // refused because the audit log takes no lines
}

// run serves one request: admission, handler, errors, panics, metrics.
func (s *Server) run(rt *route, w http.ResponseWriter, r *http.Request, key string) {
	begin := time.Now()
	c := s.calls.Get().(*call)
	c.s, c.route, c.r = s, rt, r
	c.conn, c.w = conns.Of(w, r)
	c.id = s.ids.of(r.Header)
	w.Header()["X-Request-Id"] = c.id
	c.claim.Reset(s.memory, c.conn)
	c.key = append(c.key[:0], key...)
	defer c.finish(begin)
	if err := c.serve(); err != nil {
		c.fail(err)
	}
}

func (c *call) serve() error {
	if err := c.s.checkHost(c.r); err != nil {
		return err
	}
	if !c.route.exempt && !c.conn.Admit(c.r.Context()) {
		c.w.Header()["Connection"] = []string{"close"}
		return errTooManyConnections
	}
	if c.fromNode() {
		return c.handOver()
	}
	// A request with a body counts for the limit only when the body has arrived.
	if c.r.ContentLength == 0 || c.r.Method == http.MethodGet || c.r.Method == http.MethodHead {
		if err := c.admit(); err != nil {
			return err
		}
	}
	if err := crossOrigin.Check(c.r); err != nil {
		return errCrossOrigin
	}
	if c.route.surface == nil { // a surface reads its parameters itself
		if err := c.query.parse(c.r.URL.RawQuery); err != nil {
			return err
		}
	}
	if err := c.authorise(); err != nil {
		return err
	}
	if err := c.countToken(); err != nil {
		return err
	}
	if err := c.mayAudit(); err != nil {
		return err
	}
	return c.route.serve(c)
}

// crossOrigin refuses writes that a browser sends for a page of another origin, which could otherwise
// write to a node on a developer's machine.
var crossOrigin http.CrossOriginProtection

// finish is deferred and also handles panics.
func (c *call) finish(begin time.Time) {
	p := recover()
	if p != nil && p != http.ErrAbortHandler { //nolint:errorlint // a panic value, compared as net/http does
		c.s.log.Error("request panicked", "request_id", c.id[0], "method", c.r.Method, "path", c.r.URL.Path,
			"panic", p, "stack", string(debug.Stack()))
		if c.status == 0 {
			c.out = c.out[:0]
			c.fail(errPanic)
			p = nil
		}
	}
	c.release()
	took := time.Since(begin) - c.waited
	c.route.metrics.observe(c.status, took)
	c.s.metrics.traffic.observe(c.route, took)
	c.audit(begin)
	c.recycle()
	if p != nil {
		panic(http.ErrAbortHandler) // the answer is incomplete, so the connection must end
	}
}

func (c *call) recycle() {
	s := c.s
	c.claim.Release()
	c.conn.Done()
	fresh := call{key: c.key[:0], body: small(c.body), out: small(c.out), claim: c.claim, names: names{json: c.names.json[:0]}}
	*c = fresh
	s.calls.Put(c)
}

func small(b []byte) []byte {
	if cap(b) > keepBuffer {
		return nil
	}
	return b[:0]
}

// json sends c.out as the complete answer.
func (c *call) json(status int) error {
	c.out = append(c.out, '\n')
	if len(c.out) > usualSize {
		c.claim.Owe(int64(len(c.out)))
	}
	return c.send(status, contentJSON, c.out)
}

// fail answers with an error. If an answer has begun it closes the connection, so that the client does
// not take a part for the complete answer.
func (c *call) fail(err error) {
	if c.status != 0 {
		if !errors.Is(err, errClientGone) {
			c.s.log.Warn("answer cut short", "request_id", c.id[0], "method", c.r.Method, "path", c.r.URL.Path, "error", err)
		}
		panic(http.ErrAbortHandler)
	}
	f := c.failure(err)
	if f.status == http.StatusInternalServerError && !errors.Is(err, errPanic) {
		c.s.log.Error("request failed", "request_id", c.id[0], "method", c.r.Method, "path", c.r.URL.Path, "error", err)
	}
	h := c.w.Header()
	if f.retryAfter > 0 {
		h["Retry-After"] = []string{strconv.Itoa(f.retryAfter)}
	}
	if f.allow != "" {
		h["Allow"] = []string{f.allow}
	}
	if f.status == http.StatusUnauthorized {
		h["Www-Authenticate"] = []string{"Bearer"}
	}
	status, contentType := c.refusal(f)
	if c.arrived || c.r.ContentLength == 0 || c.r.ProtoMajor > 1 { // HTTP/2 ends the stream after the answer
		_ = c.send(status, contentType, c.out)
		return
	}
	rc := http.NewResponseController(c.w)
	_ = rc.EnableFullDuplex() // else the answer would wait for the body
	_ = c.send(status, contentType, c.out)
	_ = rc.Flush()
	c.discardBody(rc)
}

// discardTime is how long the rest of a refused request is read.
const discardTime = 10 * time.Second

// discardBody reads the rest of a refused request. Many clients read the answer only after they have
// sent everything, and would lose it if the connection was closed earlier.
func (c *call) discardBody(rc *http.ResponseController) {
	c.release()
	c.body = nil
	c.claim.Release()
	if c.r.Header.Get("Expect") != "" {
		return // the client has not begun, and net/http closes the connection
	}
	begin := time.Now()
	_ = rc.SetReadDeadline(begin.Add(discardTime))
	c.conn.Await()
	_, err := io.Copy(io.Discard, c.r.Body)
	c.conn.Work()
	c.waited += time.Since(begin)
	if err != nil {
		panic(http.ErrAbortHandler) // what follows on this connection is no request
	}
}

// describe sets the headers of every answer to a read or write.
func (c *call) describe(index uint64, leader string) {
	c.index = index
	h := c.w.Header()
	h["X-Konsul-Index"] = []string{strconv.FormatUint(index, 10)}
	c.s.headers.set(h, leader)
}

// patient replaces the listener's deadlines for a request that may wait long: the answer must be written
// within d.
func (c *call) patient(d time.Duration) {
	rc := http.NewResponseController(c.w)
	// A writer without deadlines (a test's recorder) has none to move.
	_ = rc.SetReadDeadline(time.Time{})
	_ = rc.SetWriteDeadline(time.Now().Add(d + writeTimeout))
}

var errPanic = fmt.Errorf("handler panicked")
