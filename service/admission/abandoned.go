package admission

import (
	"context"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/socket"
	"github.com/neogan74/konsul/service/apierror"
)

const (
	// freshAge is the age up to which a request counts as wanted. A client that closes only its
	// sending side after a request looks like one that has given up, but none gives up so soon.
	freshAge = 10 * time.Millisecond
	// maxAge is the age from which a request counts as abandoned, although its connection is open:
	// the network may have lost the client's FIN. The documents advise this timeout.
	maxAge = 10 * time.Second
	// maxFrameWait bounds the wait of a request in progress for the frames of HTTP/2. A client can
	// delay them by not reading, and other tenants wait for the requests in progress.
	maxFrameWait = 100 * time.Millisecond
)

// NoteArrival is the first CheckClient of a request that may write. Call it before the body is
// read: more of a large body then arrives, and the request would look new.
func (t *Ticket) NoteArrival() error {
	if t.conn == nil {
		return nil
	}
	now := time.Now()
	state := t.conn.currentState(t.request.Context(), maxAge)
	t.arrived = now.Add(-state.Idle)
	if t.isFresh(state) {
		return nil
	}
	return t.abandoned(state)
}

func (t *Ticket) isFresh(state socket.State) bool {
	return state.Idle <= freshAge && t.request.ProtoMajor == 1
}

// CheckClient returns an error if the client may have given up the request. It may then have
// repeated its write at another node and written again, so the request must not write. The
// operations of one request may call it concurrently.
//
// The request's context is not enough: after a pause of the process, net/http starts the handler
// before it reads the end of the connection.
func (t *Ticket) CheckClient() error {
	if t.conn == nil || time.Since(t.arrived) <= freshAge {
		return nil
	}
	state := t.conn.currentState(t.request.Context(), maxFrameWait)
	if t.arrived.IsZero() && t.isFresh(state) { // without NoteArrival
		return nil
	}
	if t.isJob || t.waiting != nil { // its client expects to wait
		state.Idle = 0
	}
	return t.abandoned(state)
}

func (t *Ticket) abandoned(state socket.State) error {
	switch {
	case state.Closed || t.request.Context().Err() != nil:
		return apierror.ErrClientGone
	case state.Idle > maxAge:
		return errTooOld
	}
	return nil
}

// currentState returns the state of the socket. HTTP/2 gives up a request with a frame, so it also
// waits up to limit until net/http has handled the frames that have arrived, which would end ctx.
func (c *conn) currentState(ctx context.Context, limit time.Duration) socket.State {
	state := socket.StateOf(c.Conn)
	if c.http2.Load() && !state.Closed {
		ctx, cancel := context.WithTimeout(ctx, limit)
		defer cancel()
		c.frames.await(ctx, state.Received)
	}
	return state
}

// frameProgress counts the bytes of an HTTP/2 connection whose frames net/http has handled.
// net/http reads from the connection only when it has handled all complete frames that it has read
// before.
type frameProgress struct {
	read uint64 // by conn.Read, which alone uses it

	mu       sync.Mutex
	handled  uint64
	advanced chan struct{} // closed by advance; nil if no request waits
}

// advance is called before each read.
func (p *frameProgress) advance() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.handled = p.read
	if p.advanced != nil {
		close(p.advanced)
		p.advanced = nil
	}
}

// await returns when the first n bytes are handled, or ctx ends.
func (p *frameProgress) await(ctx context.Context, n uint64) {
	for ctx.Err() == nil {
		p.mu.Lock()
		if p.handled >= n {
			p.mu.Unlock()
			return
		}
		if p.advanced == nil {
			p.advanced = make(chan struct{})
		}
		advanced := p.advanced
		p.mu.Unlock()
		select {
		case <-advanced:
		case <-ctx.Done():
		}
	}
}
