package apicall

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime/multipart"
	"net/http"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// Download copies a response of any length to w. An incomplete response is an error of the
// connection. Of a wire.Multipart response, w gets the first part, and description the JSON in the
// second.
func (c *Caller) Download(
	ctx context.Context, req *Request, w io.Writer, description *wire.BackupResult,
) (n int64, err error) {
	err = c.retry(ctx, req, func(address *endpoint) *Error {
		if n > 0 {
			panic("apicall: a stream that has begun is not sent again")
		}
		attempt, idle := c.watchIdle(ctx)
		defer idle.stop()
		stopChecks := c.monitorAttempt(address, req, idle.cancel)
		resp, failed := c.send(attempt, address, req)
		stopChecks()
		if failed != nil {
			return idle.explain(failed)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			_, failed := c.readResponse(attempt, resp, address, req)
			if failed == nil {
				failed = &Error{
					Status:  resp.StatusCode,
					Code:    fmt.Sprintf("http_%d", resp.StatusCode),
					Address: address.Host,
					foreign: true,
					Op:      -1,
				}
			}
			return failed
		}
		if req.Meta != nil {
			*req.Meta = MetaOf(resp.Header)
		}
		out := &sink{w: w}
		if boundary := wire.BoundaryOf(resp.Header.Get("Content-Type")); boundary != "" && description != nil {
			n, err = copyDescribed(out, multipart.NewReader(idle.reader(resp.Body), boundary), description)
		} else {
			n, err = io.Copy(out, idle.reader(resp.Body))
		}
		if err == nil {
			return nil
		}
		if out.err == nil && attempt.Err() != nil {
			err = contextError(attempt)
		}
		// This error has its own code, so that the download is not retried.
		failed = &Error{
			Code:    "broken_off",
			Message: fmt.Sprintf("the response from %s was cut off after %d bytes", address.Host, n),
			Address: address.Host,
			cause:   err,
			Op:      -1,
		}
		if out.err != nil {
			failed.Code = "cannot_write"
			failed.Message = "writing the received data: " + out.err.Error()
			failed.includesCause = true
		}
		return idle.explain(failed)
	})
	return n, err
}

// copyDescribed copies the first part to w, and decodes the second.
func copyDescribed(w io.Writer, parts *multipart.Reader, description *wire.BackupResult) (int64, error) {
	part, err := parts.NextRawPart()
	if err != nil {
		return 0, err
	}
	buffered := bufio.NewWriterSize(w, 64<<10) // a part returns at most 4 KiB at a time
	n, err := io.Copy(buffered, part)
	if err := cmp.Or(err, buffered.Flush()); err != nil {
		return n, err
	}
	part, err = parts.NextRawPart()
	if err != nil {
		return n, err
	}
	text, err := io.ReadAll(io.LimitReader(part, 1<<20))
	if err != nil {
		return n, err
	}
	return n, json.Unmarshal(text, description)
}

// sink records whether a failed copy was an error of the writer.
type sink struct {
	w   io.Writer
	err error
}

func (s *sink) Write(p []byte) (int, error) {
	n, err := s.w.Write(p)
	s.err = err
	return n, err
}

// Upload sends a body of any length and reads the response, which it also returns with an error.
// It retries only as long as nothing of the body was read. The body waits for the node's
// "100 Continue", so a node that refuses the request leaves it unread.
func (c *Caller) Upload(ctx context.Context, req *Request, body io.Reader) (resp *Response, err error) {
	req.NoTimeout = true // watchIdle bounds an attempt
	err = c.retry(ctx, req, func(address *endpoint) (failed *Error) {
		source := &source{r: body}
		resp, failed = c.uploadOnce(ctx, address, req, source)
		req.spent.Store(source.finish())
		return failed
	})
	return resp, err
}

func (c *Caller) uploadOnce(ctx context.Context, address *endpoint, req *Request, body *source) (*Response, *Error) {
	attempt, idle := c.watchIdle(ctx)
	defer idle.stop()
	httpReq, err := c.build(attempt, address, req)
	if err != nil {
		return nil, BadRequest("building the request: %v", err)
	}
	httpReq.Header.Set("Content-Type", req.ContentType)
	httpReq.Header.Set("Expect", "100-continue")
	httpReq.Body = io.NopCloser(&movingReader{w: idle, r: body, last: req.NoResponseTimeout})
	httpReq.ContentLength = -1
	httpResp, err := c.exchange(address, httpReq)
	if err != nil {
		if failure := body.failure(); failure != nil {
			return nil, &Error{
				Code:          "cannot_read",
				Message:       "reading the data to send: " + failure.Error(),
				Address:       address.Host,
				cause:         failure,
				includesCause: true,
				write:         !req.Read,
				Op:            -1,
			}
		}
		return nil, idle.explain(transportError(attempt, address, req, body.finish(), err))
	}
	defer httpResp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(httpResp.Body, 1<<20))
	resp := &Response{Status: httpResp.StatusCode, Body: text, Address: address.Host}
	if httpResp.StatusCode == http.StatusOK {
		if err != nil {
			return nil, transportError(attempt, address, req, true, fmt.Errorf("reading the response: %w", err))
		}
		return resp, nil
	}
	failed := DecodeError(httpResp.StatusCode, httpResp.Header, text)
	failed.Address = address.Host
	failed.write = !req.Read
	return resp, failed
}

// source is the body of one attempt of an upload. It records whether anything was read.
type source struct {
	r io.Reader

	mu              sync.Mutex // not held during a read, which may wait for a pipe
	begun, finished bool
	err             error
}

func (s *source) Read(p []byte) (int, error) {
	if !s.begin() {
		return 0, http.ErrBodyReadAfterClose
	}
	n, err := s.r.Read(p)
	if err != nil && err != io.EOF { // for net/http, an error that wraps io.EOF is a failure
		s.mu.Lock()
		defer s.mu.Unlock()
		s.err = err
	}
	return n, err
}

// begin reports whether the attempt may still read.
func (s *source) begin() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.finished {
		return false
	}
	s.begun = true
	return true
}

// finish reports whether a read has begun, and prevents further ones. net/http may read a body
// after it has returned the response, which would take bytes away from the next attempt.
func (s *source) finish() (begun bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finished = true
	return s.begun
}

func (s *source) failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// idleWatch ends an attempt when nothing was sent or received for the client's timeout.
type idleWatch struct {
	timeout time.Duration
	timer   *time.Timer
	cancel  context.CancelCauseFunc
	mu      sync.Mutex
	expired bool
}

func (c *Caller) watchIdle(ctx context.Context) (context.Context, *idleWatch) {
	ctx, cancel := context.WithCancelCause(ctx)
	w := &idleWatch{timeout: c.timeout, cancel: cancel}
	if w.timeout > 0 {
		w.timer = time.AfterFunc(w.timeout, func() {
			w.mu.Lock()
			w.expired = true
			w.mu.Unlock()
			cancel(nil)
		})
	}
	return ctx, w
}

func (w *idleWatch) stop() {
	if w.timer != nil {
		w.timer.Stop()
	}
	w.cancel(nil)
}

// rest ends the watch without ending the attempt.
func (w *idleWatch) rest() {
	if w.timer != nil {
		w.timer.Stop()
	}
}

// moved records that something was sent or received.
func (w *idleWatch) moved() {
	if w.timer != nil {
		w.timer.Reset(w.timeout)
	}
}

// explain adds to an error that the attempt ended because nothing was sent or received.
func (w *idleWatch) explain(e *Error) *Error {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.expired {
		e.Message += fmt.Sprintf(": no data was sent or received for %v", w.timeout)
		e.includesCause = true
	}
	return e
}

// reader returns a reader on r that calls moved after every read.
func (w *idleWatch) reader(r io.Reader) io.Reader { return &movingReader{w: w, r: r} }

type movingReader struct {
	w    *idleWatch
	r    io.Reader
	last bool // at its end the watch ends
}

func (m *movingReader) Read(p []byte) (int, error) {
	n, err := m.r.Read(p)
	if m.last && errors.Is(err, io.EOF) {
		m.w.rest()
		return n, err
	}
	m.w.moved()
	return n, err
}
