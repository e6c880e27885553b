package apicall

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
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
	if r.BulkOp.Op == "" || r.Cluster != "" || len(r.Body) > wire.MaxBulkValue {
		return false
	}
	for name := range r.Query {
		if !slices.Contains(bulkParameters[r.BulkOp.Op], name) {
			return false
		}
	}
	// A header loses the spaces around its value, so a retry could have another idempotency key.
	return !strings.ContainsFunc(r.IdempotencyKey, unprintable) &&
		strings.TrimSpace(r.IdempotencyKey) == r.IdempotencyKey
}

func unprintable(r rune) bool { return r < ' ' || r > '~' }

// encodeOp returns a batchable request as a Bulk with one operation. Protobuf merges concatenated
// messages, so a batch only joins them.
func encodeOp(r *Request) []byte {
	r.BulkOp.IdempotencyKey = nil
	if r.IdempotencyKey != "" && !r.mayShareKey {
		r.BulkOp.IdempotencyKey = &r.IdempotencyKey
	}
	return encode(&kvproto.Bulk{Ops: []*kvproto.Op{&r.BulkOp}})
}

func encode(part *kvproto.Bulk) []byte {
	b, _ := part.MarshalVT() // it validates nothing, so it cannot fail
	return b
}

// send makes the request of a batch, and stores the result of each call.
func (b *batch) send(ctx context.Context) *Error {
	req := b.request()
	resp, failed := b.caller.attempt(ctx, b.queue.key.address, req)
	if failed != nil {
		return failed
	}
	b.header = resp.header
	if err := b.setResults(resp.protobuf); err != nil {
		return resp.malformed(req, err)
	}
	return nil
}

// replayable lets net/http repeat a POST, as it does a GET, if an idle connection turns out to be
// closed. It does not send a header without values.
var replayable = http.Header{"Idempotency-Key": nil}

func (b *batch) request() *Request {
	parts := make([][]byte, 0, len(b.calls)+1)
	for _, call := range b.calls {
		parts = append(parts, call.op)
	}
	if b.idempotencyKey != "" {
		parts = append(parts, encode(&kvproto.Bulk{IdempotencyKey: &b.idempotencyKey}))
	}
	req := &Request{Method: http.MethodPost, Path: "/bulk", ContentType: kvproto.ContentType}
	req.Body = bytes.Join(parts, nil)
	req.newProtobuf = func() kvproto.Response { return new(kvproto.BulkResults) }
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

func (b *batch) setResults(resp kvproto.Response) error {
	bulk, ok := resp.(*kvproto.BulkResults)
	if !ok {
		return errors.New("it is not protobuf")
	}
	if len(bulk.Results) != len(b.calls) {
		return fmt.Errorf("%d results for %d operations", len(bulk.Results), len(b.calls))
	}
	for i, call := range b.calls {
		call.result = bulk.Results[i]
		if call.result.Status < http.StatusOK {
			return fmt.Errorf("a result has the status %d", call.result.Status)
		}
	}
	return nil
}

// needsOwnRequest reports whether a call was refused without effect, and may have another result
// alone. A value can be too large for a batch, another call can make the request invalid, and a
// proxy may not pass on the route or its content type.
func (b *batch) needsOwnRequest(call *batchedCall) bool {
	if b.failed == nil {
		return call.req.Read && call.result.Status == http.StatusRequestEntityTooLarge
	}
	switch b.failed.Status {
	case http.StatusBadRequest, http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound,
		http.StatusMethodNotAllowed, http.StatusRequestEntityTooLarge, http.StatusUnsupportedMediaType:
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
	resp := &Response{
		Status:  int(result.Status),
		Body:    []byte(result.GetJson()),
		Address: address.Host,
		from:    address,
		header:  b.header,
		index:   result.Index,
	}
	if entry := result.GetEntry(); entry != nil {
		resp.protobuf = &kvproto.GetResponse{Entry: entry}
	}
	if failed := resp.conclude(call.req); failed != nil {
		failed.RetryAfter = time.Duration(result.RetryAfter) * time.Second
		return nil, failed
	}
	return resp, nil
}
