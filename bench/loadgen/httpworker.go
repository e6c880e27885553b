package loadgen

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"sync"
	"time"
)

// HTTPWorker is one connection to a member.
type HTTPWorker struct {
	target  *HTTPTarget
	ctx     context.Context
	timeout time.Duration
	next    int // index of the next address

	conn    net.Conn // nil = there is none
	reader  *bufio.Reader
	address *url.URL // of the connection
	request []byte
	limit   time.Time // the connection's deadline
	unwatch func() bool
	mu      sync.Mutex // orders the deadlines of operations and the end of the run
	ended   bool
}

const readBuffer = 16 << 10

// Do sends the operation and reads the response.
func (w *HTTPWorker) Do(_ context.Context, op *Op) error {
	if w.conn == nil {
		if err := w.connect(); err != nil {
			return &HTTPError{Code: "unreachable", cause: err}
		}
	}
	w.request = w.target.appendRequest(w.request[:0], w.address, op)
	w.arm()
	if _, err := w.conn.Write(w.request); err != nil {
		return w.broken(err)
	}
	resp, err := w.receive(op)
	if err != nil {
		return w.broken(err)
	}
	if w.reader.Buffered() > 0 {
		return w.broken(errors.New("bytes after the end of the response"))
	}
	switch {
	case w.target.Connection == PerRequest:
		w.abort()
		w.next = (w.next + len(w.target.Addresses) - 1) % len(w.target.Addresses) // the same member
	case resp.Close:
		w.disconnect()
	}
	return resp.failure
}

// receive reads one complete response.
func (w *HTTPWorker) receive(op *Op) (response, error) {
	for {
		r, err := http.ReadResponse(w.reader, nil)
		if err != nil {
			return response{}, err
		}
		if r.StatusCode >= 200 {
			return w.target.read(r, op)
		}
		// 100 Continue, 103 Early Hints: the real response follows.
	}
}

// abort ends the connection with a reset. An orderly close would keep the port in TIME_WAIT for a
// minute, and a connection for each request would use up all ports within seconds.
func (w *HTTPWorker) abort() {
	conn := w.conn
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	if tcp, ok := conn.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0) // fails on a closed connection only
	}
	w.disconnect()
}

// Close ends the connection.
func (w *HTTPWorker) Close() error {
	w.disconnect()
	return nil
}

// connect connects to the next address; the next call takes the one after it.
func (w *HTTPWorker) connect() error {
	address := w.target.Addresses[w.next]
	w.next = (w.next + 1) % len(w.target.Addresses)
	conn, parsed, err := w.target.dial(w.ctx, address, w.timeout)
	if err != nil {
		return err
	}
	w.mu.Lock()
	w.conn = conn
	w.address = parsed
	w.limit = time.Time{}
	w.mu.Unlock()
	if w.reader == nil {
		w.reader = bufio.NewReaderSize(conn, readBuffer)
	} else {
		w.reader.Reset(conn)
	}
	w.unwatch = context.AfterFunc(w.ctx, w.end)
	return nil
}

// end makes an operation in progress return at once.
func (w *HTTPWorker) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ended = true
	if w.conn != nil {
		_ = w.conn.SetDeadline(time.Now()) // fails on a closed connection only
	}
}

// arm ensures that the connection's deadline is between one and one and a half timeouts away.
// Setting a deadline costs a lock and a timer, so most operations reuse the last one.
func (w *HTTPWorker) arm() {
	now := time.Now()
	if w.limit.Sub(now) >= w.timeout {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.ended {
		w.limit = now.Add(w.timeout + w.timeout/2)
		_ = w.conn.SetDeadline(w.limit) // the write reports an error of the connection
	}
}

func (w *HTTPWorker) disconnect() {
	if w.conn == nil {
		return
	}
	w.unwatch()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.conn.Close()
	w.conn = nil
}

// broken closes the connection. It is unknown whether a put was applied.
func (w *HTTPWorker) broken(err error) error {
	w.disconnect()
	return transportError(err)
}

// transportError gives a code to the failure of a request that has no complete response.
func transportError(err error) error {
	code := "malformed_answer"
	var network net.Error
	switch {
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		code = "timeout"
	case errors.As(err, &network), errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		code = "connection_lost"
	}
	return &HTTPError{Code: code, cause: err}
}

// HTTPError is an operation that failed.
type HTTPError struct {
	// Status is the HTTP status; 0 = no response.
	Status int
	// Code is the server's code, or unreachable, connection_lost, timeout, malformed_answer or
	// short_list.
	Code  string
	cause error
}

func (e *HTTPError) Error() string {
	if e.cause != nil {
		return e.Code + ": " + e.cause.Error()
	}
	return fmt.Sprintf("%s (HTTP %d)", e.Code, e.Status)
}

// ErrorCode returns the code under which the failure is counted.
func (e *HTTPError) ErrorCode() string { return e.Code }

func (e *HTTPError) Unwrap() error { return e.cause }
