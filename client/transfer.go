package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"sync"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// Conflict selects how an import treats a key, a service or a node that exists.
type Conflict = wire.Conflict

// The values of Conflict.
const (
	Overwrite      = wire.Overwrite      // it is replaced
	Skip           = wire.Skip           // it stays as it is
	FailOnConflict = wire.FailOnConflict // the import ends with ErrCASConflict
)

// ExportOptions select the keys of an export.
type ExportOptions struct {
	// Prefix of the keys; empty = all keys, and all services.
	Prefix string
}

// ImportOptions configure an import.
type ImportOptions struct {
	// Prefix limits the import to keys that begin with it, and excludes services. Empty =
	// everything.
	Prefix string
	// OnConflict; empty = Overwrite.
	OnConflict Conflict
	// DryRun checks everything and changes nothing.
	DryRun bool
}

// ImportResult is the result of an import, or the expected result of a dry run.
type ImportResult = wire.ImportResult

// Export writes all data, or the keys with a prefix, to w as one JSON document at one version, and
// returns the number of bytes. It only retries before the first byte; after a later error the
// document in w is incomplete. Options: At, Stale, WithMeta.
//
// The client's Timeout bounds each wait for the next bytes.
func (b Backups) Export(ctx context.Context, w io.Writer, o ExportOptions, options ...ReadOption) (int64, error) {
	req := &request{method: http.MethodGet, path: "/export"}
	if o.Prefix != "" {
		req.set("prefix", o.Prefix)
	}
	req.applyRead(options)
	return b.client.download(ctx, req, w)
}

// Import imports a document of Export, of any length, from r. It is not atomic: the result says how
// much was imported, even if there is an error. It only retries as long as nothing of r was read;
// with Overwrite the caller may repeat it.
//
// The client's Timeout bounds each wait while data is sent, and the wait for the response.
func (b Backups) Import(ctx context.Context, r io.Reader, o ImportOptions) (ImportResult, error) {
	var result ImportResult
	req := &request{method: http.MethodPost, path: "/import", contentType: "application/json"}
	for name, value := range map[string]string{"prefix": o.Prefix, "on_conflict": string(o.OnConflict)} {
		if value != "" {
			req.set(name, value)
		}
	}
	if o.DryRun {
		req.set("dry_run", "true")
		req.read = true // it changes nothing
	}
	resp, err := b.client.upload(ctx, req, r)
	if err == nil {
		return result, resp.decode(req, &result)
	}
	// Errors also have the counts, if something was imported.
	var failed *Error
	if resp != nil && json.Unmarshal(resp.body, &result) == nil && errors.As(err, &failed) {
		failed.partly = result.Keys+result.Services+result.Nodes > 0
	}
	return result, err
}

// download copies a response of any length to w. An incomplete response is an error of the
// connection.
func (c *Client) download(ctx context.Context, req *request, w io.Writer) (n int64, err error) {
	err = c.retry(ctx, req, func(address *endpoint) *Error {
		if n > 0 {
			panic("client: a stream that has begun is not sent again")
		}
		attempt, idle := c.watchIdle(ctx)
		defer idle.stop()
		resp, failed := c.send(attempt, address, req)
		if failed != nil {
			return idle.explain(failed)
		}
		defer resp.Body.Close()
		if resp.StatusCode != http.StatusOK {
			_, failed := c.readResponse(resp, address, req)
			if failed == nil {
				failed = &Error{Status: resp.StatusCode, Code: fmt.Sprintf("http_%d", resp.StatusCode), Op: -1, Address: address.Host, foreign: true}
			}
			return failed
		}
		if req.meta != nil {
			*req.meta = metaOf(resp.Header)
		}
		out := &sink{w: w}
		n, err = io.Copy(out, idle.reader(resp.Body))
		if err == nil {
			return nil
		}
		// A separate code, so that it is not retried.
		failed = &Error{Code: "broken_off", Message: fmt.Sprintf("the response from %s was cut off after %d bytes", address.Host, n), Op: -1, Address: address.Host, cause: err}
		if out.err != nil {
			failed.Code = "cannot_write"
			failed.Message = "writing the received data: " + out.err.Error()
			failed.includesCause = true
		}
		return idle.explain(failed)
	})
	return n, err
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

// upload sends a body of any length and reads the response. It tries another address only as long
// as nothing of the body was read.
func (c *Client) upload(ctx context.Context, req *request, body io.Reader) (*response, error) {
	source := &source{r: body}
	at := c.first(ctx)
	for tried := 1; ; tried++ {
		resp, failed := c.uploadOnce(ctx, at, req, source)
		switch {
		case failed == nil:
			return resp, nil
		case source.touched() || !IsUnreachable(failed):
			return resp, failed
		}
		at = c.leave(at)
		if tried >= len(c.endpoints.all()) {
			return resp, failed
		}
	}
}

func (c *Client) uploadOnce(ctx context.Context, address *endpoint, req *request, body *source) (*response, *Error) {
	attempt, idle := c.watchIdle(ctx)
	defer idle.stop()
	httpReq, err := c.build(attempt, address, req)
	if err != nil {
		return nil, badRequest("building the request: %v", err)
	}
	httpReq.Header.Set("Content-Type", req.contentType)
	httpReq.Body = io.NopCloser(&movingReader{w: idle, r: body, last: req.noResponseTimeout})
	httpReq.ContentLength = -1
	httpResp, err := c.httpFor(address).Do(httpReq)
	if err != nil {
		if failure := body.failure(); failure != nil {
			return nil, &Error{Code: "cannot_read", Message: "reading the data to send: " + failure.Error(), Op: -1, Address: address.Host, cause: failure, includesCause: true, write: !req.read}
		}
		return nil, idle.explain(transportError(address, req, body.touched(), err))
	}
	defer httpResp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(httpResp.Body, 1<<20))
	resp := &response{status: httpResp.StatusCode, body: text, address: address.Host}
	if httpResp.StatusCode == http.StatusOK {
		if err != nil {
			return nil, transportError(address, req, true, fmt.Errorf("reading the response: %w", err))
		}
		return resp, nil
	}
	failed := decodeError(httpResp.StatusCode, httpResp.Header, text)
	failed.Address = address.Host
	failed.write = !req.read
	return resp, failed
}

// source is the body of an upload. It records whether anything was read.
type source struct {
	mu  sync.Mutex
	r   io.Reader
	any bool
	err error
}

func (s *source) Read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.any = true
	n, err := s.r.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		s.err = err
	}
	return n, err
}

func (s *source) touched() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.any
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
	cancel  context.CancelFunc
	mu      sync.Mutex
	expired bool
}

func (c *Client) watchIdle(ctx context.Context) (context.Context, *idleWatch) {
	ctx, cancel := context.WithCancel(ctx)
	w := &idleWatch{timeout: c.timeout, cancel: cancel}
	if w.timeout > 0 {
		w.timer = time.AfterFunc(w.timeout, func() {
			w.mu.Lock()
			w.expired = true
			w.mu.Unlock()
			cancel()
		})
	}
	return ctx, w
}

func (w *idleWatch) stop() {
	if w.timer != nil {
		w.timer.Stop()
	}
	w.cancel()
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
