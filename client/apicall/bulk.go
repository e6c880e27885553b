package apicall

import (
	"context"
	"encoding/base64"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/jsonscan"
)

// This file translates between single requests and the operations of POST /bulk.

// bulkParameters has the parameters with which each operation may join a batch. A call with any
// other one, such as a blocking read or the acquisition of a lock, has its own request.
var bulkParameters = map[string][]string{
	"get":    {"consistency", "max_stale"},
	"set":    {"cas", "flags", "ttl"},
	"delete": {"cas"},
	"add":    {"key", "delta", "cas", "ttl"},
}

// batchable reports whether the request has the same meaning as an operation of POST /bulk, and is
// small enough not to delay others.
func (r *Request) batchable() bool {
	if r.BulkOp == "" || r.Cluster != "" || len(r.Body) > wire.MaxBulkValue {
		return false
	}
	for name := range r.Query {
		if !slices.Contains(bulkParameters[r.BulkOp], name) {
			return false
		}
	}
	// A header loses the spaces around its value, so a retry could have another idempotency key.
	return isPlain(r.IdempotencyKey) && strings.TrimSpace(r.IdempotencyKey) == r.IdempotencyKey
}

// encodeOp returns a batchable request as the JSON of a wire.BulkOp. With encoding/json, the
// benchmark loses about a tenth of its gets.
func encodeOp(r *Request) []byte {
	op := make([]byte, 0, 48+len(r.Key)+len(r.Body))
	op = appendPlain(op, `{"op":`, r.BulkOp)
	if r.Key != "" {
		op = appendBytes(op, `,"key":`, `,"key_encoding":`, r.Key)
	}
	switch {
	case r.BulkOp == "txn":
		op = append(op, `,"txn":`...)
		op = append(op, r.Body...)
	case r.Body != nil:
		op = appendBytes(op, `,"value":`, `,"encoding":`, r.Body)
	}
	for _, name := range [...]string{"cas", "flags", "delta"} {
		if r.Query.Has(name) {
			op = fmt.Appendf(op, `,"%s":%s`, name, r.Query.Get(name))
		}
	}
	if r.Query.Has("ttl") {
		op = appendPlain(op, `,"ttl":`, r.Query.Get("ttl"))
	}
	if r.IdempotencyKey != "" {
		op = appendPlain(op, `,"idempotency_key":`, r.IdempotencyKey)
	}
	return append(op, '}')
}

// appendBytes appends a field with any bytes. base64 is cheaper than escapes for both sides.
func appendBytes[T string | []byte](dst []byte, field, encodingField string, b T) []byte {
	if isPlain(b) {
		return appendPlain(dst, field, b)
	}
	dst = appendPlain(dst, field, base64.StdEncoding.AppendEncode(nil, []byte(b)))
	return appendPlain(dst, encodingField, wire.Base64)
}

// appendPlain appends a field whose text needs no escapes.
func appendPlain[T string | []byte](dst []byte, field string, text T) []byte {
	dst = append(dst, field...)
	dst = append(dst, '"')
	dst = append(dst, text...)
	return append(dst, '"')
}

// isPlain reports whether b is printable ASCII that needs no escapes in JSON.
func isPlain[T string | []byte](b T) bool {
	for i := range len(b) {
		if c := b[i]; c < ' ' || c > '~' || c == '"' || c == '\\' {
			return false
		}
	}
	return true
}

// send makes the request of a batch, and stores the result of each call.
func (b *batch) send(ctx context.Context) *Error {
	req := b.request()
	resp, failed := b.caller.attempt(ctx, b.queue.key.address, req)
	if failed != nil {
		return failed
	}
	b.header = resp.header
	if err := jsonscan.Scan(resp.Body, b.scanResults); err != nil {
		return resp.malformed(req, err)
	}
	return nil
}

// replayable lets net/http repeat a POST, as it does a GET, if an idle connection turns out to be
// closed. It does not send a header without values.
var replayable = http.Header{"Idempotency-Key": nil}

func (b *batch) request() *Request {
	const begin, end = `{"ops":[`, `]}`
	body := make([]byte, 0, len(begin)+b.bytes+len(b.calls)+len(end))
	body = append(body, begin...)
	for i, call := range b.calls {
		if i > 0 {
			body = append(body, ',')
		}
		body = append(body, call.op...)
	}
	req := &Request{Method: http.MethodPost, Path: "/bulk", ContentType: "application/json", Body: append(body, end...)}
	req.token = b.queue.key.token
	req.Read = b.queue.key.read
	req.Harmless = b.queue.key.repeatable
	if req.Read {
		req.Query = url.Values{"consistency": {"linearizable"}} // marks a read for a host agent
		maps.Copy(req.Query, b.calls[0].req.Query)
		req.Header = replayable
	}
	return req
}

func (b *batch) scanResults(s *jsonscan.Scanner) {
	n := 0
	s.Object(func(name []byte) {
		if string(name) != "results" {
			s.Skip()
			return
		}
		s.Array(func() {
			result := scanResult(s)
			if n < len(b.calls) {
				b.calls[n].result = result
			}
			n++
		})
	})
	if n != len(b.calls) {
		s.Fail(fmt.Errorf("%d results for %d operations", n, len(b.calls)))
	}
}

// bulkResult is the response to one operation.
type bulkResult struct {
	status     int
	index      uint64
	retryAfter time.Duration
	body       []byte
}

func scanResult(s *jsonscan.Scanner) (r bulkResult) {
	s.Object(func(name []byte) {
		switch string(name) {
		case "status":
			r.status = int(s.Uint())
		case "index":
			r.index = s.Uint()
		case "retry_after":
			r.retryAfter = time.Duration(s.Uint()) * time.Second
		case "body":
			r.body = s.Skip()
		default:
			s.Skip()
		}
	})
	if r.status < http.StatusOK {
		s.Fail(fmt.Errorf("a result has the status %d", r.status))
	}
	return r
}

// needsOwnRequest reports whether a call was refused without effect, and may have another result
// alone. A value can be too large for a batch, another call can make the request invalid, and a
// proxy may not pass on the route.
func (b *batch) needsOwnRequest(call *batchedCall) bool {
	if b.failed == nil {
		return call.req.Read && call.result.status == http.StatusRequestEntityTooLarge
	}
	switch b.failed.Status {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound,
		http.StatusMethodNotAllowed, http.StatusRequestEntityTooLarge:
		return true
	}
	return false
}

// responseTo returns what the call's own request would have returned.
func (b *batch) responseTo(call *batchedCall) (*Response, *Error) {
	if b.failed != nil {
		own := *b.failed // the retries of a call change its error
		return nil, &own
	}
	address := b.queue.key.address
	result := call.result
	resp := &Response{Status: result.status, Body: result.body, Address: address.Host, from: address, header: b.header, index: result.index}
	if failed := resp.conclude(call.req); failed != nil {
		failed.RetryAfter = result.retryAfter
		return nil, failed
	}
	return resp, nil
}
