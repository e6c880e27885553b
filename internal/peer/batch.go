package peer

import (
	"bufio"
	"context"
	"encoding/binary"
	"time"

	"github.com/neogan74/konsul/internal/fair"
)

// BatchHandler handles requests that arrived together, without a goroutine and a timer for each. It
// runs on the goroutine that reads the connection, so it must not block. Each request must get a
// call of Respond, from any goroutine, or of Handle.
type BatchHandler func(requests []*Request)

// Request is one request for a BatchHandler.
type Request struct {
	// Body belongs to the handler.
	Body []byte
	// Deadline is the earlier of the caller's deadline and the method's limit; zero if the
	// caller has none.
	Deadline time.Time

	ss    *session
	m     *method
	ctx   context.Context // ends with the connection
	frame frame
}

// HandleBatch registers a method whose requests are handled together. Cancellation by the
// caller does not reach them.
func (s *Server) HandleBatch(id uint16, b Bounds, h BatchHandler) {
	m := newMethod(id, b)
	m.batch = h
	s.register(id, m)
}

// From returns the node id from the caller's handshake.
func (r *Request) From() string { return r.ss.from }

// RequestID returns the id of the client's request; "" if the caller has sent none.
func (r *Request) RequestID() string { return r.frame.origin.requestID() }

// Owner returns the owner of the caller's context; see fair.FromContext.
func (r *Request) Owner() fair.Owner { return r.frame.origin.owner() }

// Handle runs h for this request on a goroutine. Call it before the BatchHandler returns.
func (r *Request) Handle(h Handler) { r.ss.begin(r.ctx, r.frame, r.m, h) }

// Respond ends the request. It does not block, and nothing is sent before Flush.
func (r *Request) Respond(body []byte, err error) {
	it := r.m.response(r.frame.id, body, err)
	if !r.ss.w.add(it) {
		go r.ss.w.put(it) // blocks while the caller does not read
	}
}

// SameCaller reports whether two requests came over one connection.
func (r *Request) SameCaller(o *Request) bool { return r.ss == o.ss }

// Flush sends the responses of all requests of r's connection.
func (r *Request) Flush() { r.ss.w.flush() }

// pendingBatch has consecutive requests for one method that were read together.
type pendingBatch struct {
	ss       *session
	method   *method
	requests []*Request
}

// add adds a request for a method that has a BatchHandler.
func (b *pendingBatch) add(ctx context.Context, f frame, m *method) {
	if b.method != m {
		b.dispatch()
		b.method = m
	}
	r := &Request{Body: f.body, ss: b.ss, m: m, ctx: ctx, frame: f}
	if f.leftMS > 0 {
		r.Deadline = time.Now().Add(m.time(f.leftMS))
	}
	b.requests = append(b.requests, r)
}

func (b *pendingBatch) dispatch() {
	if len(b.requests) > 0 {
		b.method.batch(b.requests)
		b.requests = nil
	}
}

// buffered reports whether a complete frame can be read without blocking.
func buffered(r *bufio.Reader) bool {
	if r.Buffered() < lenSize {
		return false
	}
	head, err := r.Peek(lenSize)
	return err == nil && uint64(r.Buffered()) >= lenSize+uint64(binary.BigEndian.Uint32(head))
}
