package peer

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/nodetls"
)

const (
	pingEvery = 2 * time.Second
	// silence is the time without any data, not even a pong, after which a connection with open
	// requests is closed.
	silence = 10 * time.Second
)

// States of a call. The writer changes queued to sent, the caller changes it to abandoned. The
// first of them determines the caller's error.
const (
	callQueued int32 = iota
	callSent
	callAbandoned
)

type call struct {
	state atomic.Int32
	done  chan struct{}
	body  []byte
	err   error
}

// clientConn is one connection of a Client.
type clientConn struct {
	conn net.Conn
	w    *writer
	wg   sync.WaitGroup

	opened   time.Time
	skewed   atomic.Bool // the other end has refused a request as late before its deadline
	lastRead mono.Instant
	ended    chan struct{}

	mu     sync.Mutex
	nextID uint64
	calls  map[uint64]*call
	err    error
}

func newClientConn(raw net.Conn) *clientConn {
	c := &clientConn{conn: raw, w: newWriter(raw), calls: make(map[uint64]*call), ended: make(chan struct{})}
	c.opened = time.Now()
	c.lastRead.Set(c.opened)
	c.wg.Go(func() { c.close(c.w.run()) })
	c.wg.Go(func() { c.close(c.read()) })
	c.wg.Go(c.keepAlive)
	return c
}

func (c *clientConn) dead() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

// outdated reports whether this node has newer credentials, or the clocks have drifted apart.
func (c *clientConn) outdated() bool {
	secured, ok := c.conn.(*nodetls.Conn)
	return c.skewed.Load() || (ok && secured.Outdated())
}

// call sends one request and waits for its response.
func (c *clientConn) call(ctx context.Context, method uint16, body []byte) ([]byte, error) {
	now := time.Now()
	left, err := leftMS(ctx, now)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	cl := &call{done: make(chan struct{})}
	c.mu.Lock()
	if c.err != nil {
		err := c.err
		c.mu.Unlock()
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	c.nextID++
	id := c.nextID
	c.calls[id] = cl
	crowded := len(c.calls) > 1
	c.mu.Unlock()
	requestID := RequestID(ctx)
	tenant := fair.FromContext(ctx)
	c.w.put(item{
		crowded: crowded,
		size:    3*(lenSize+frameHeader) + originSize(tenant, requestID) + requestHead + len(body),
		encode: func(b []byte) []byte {
			if !cl.state.CompareAndSwap(callQueued, callSent) {
				return b
			}
			if requestID != "" || tenant != fair.System {
				b = appendOrigin(b, id, tenant, requestID)
			}
			b = appendEmpty(b, frameClock, uint64(max(now.Sub(c.opened), 1)))
			return appendRequest(b, id, method, left, body)
		},
	})
	select {
	case <-cl.done:
		if e, ok := errors.AsType[*Error](cl.err); ok && e.Code == codeLate {
			return nil, c.refusedAsLate(ctx)
		}
		return cl.body, cl.err
	case <-ctx.Done():
		return nil, c.abandon(id, cl, ctx.Err())
	}
}

// abandon ends a call whose context ended.
func (c *clientConn) abandon(id uint64, cl *call, cause error) error {
	c.mu.Lock()
	delete(c.calls, id)
	c.mu.Unlock()
	if cl.state.CompareAndSwap(callQueued, callAbandoned) {
		return fmt.Errorf("%w: %w", ErrNotSent, cause)
	}
	c.w.put(item{size: lenSize + frameHeader, encode: func(b []byte) []byte {
		return appendEmpty(b, frameCancel, id)
	}})
	return fmt.Errorf("%w: %w", ErrInterrupted, cause)
}

func (c *clientConn) read() error {
	r := bufio.NewReaderSize(c.conn, 64<<10)
	for {
		f, err := readFrame(r)
		if err != nil {
			return err
		}
		c.lastRead.Set(time.Now())
		if f.typ != frameResponse && f.typ != frameFailure {
			continue
		}
		c.mu.Lock()
		cl := c.calls[f.id]
		delete(c.calls, f.id)
		c.mu.Unlock()
		if cl == nil { // the caller has abandoned the call
			continue
		}
		cl.body = f.body
		if f.err != nil {
			cl.err = f.err
		}
		close(cl.done)
	}
}

// keepAlive closes the connection if the other end accepts data and never responds.
func (c *clientConn) keepAlive() {
	tick := time.NewTicker(pingEvery)
	defer tick.Stop()
	for {
		select {
		case <-c.ended:
			return
		case now := <-tick.C:
			c.mu.Lock()
			waiting := len(c.calls) > 0
			c.mu.Unlock()
			if !waiting { // the other end of an idle connection has nothing to send
				c.lastRead.Set(now)
				continue
			}
			if c.lastRead.Longer(silence) {
				c.close(fmt.Errorf("no response for %s", silence))
				return
			}
			c.w.put(item{size: lenSize + frameHeader, encode: func(b []byte) []byte {
				return appendEmpty(b, framePing, 0)
			}})
		}
	}
}

// close ends the connection and every call. Calls that the writer has not taken were not sent.
func (c *clientConn) close(cause error) {
	c.mu.Lock()
	if c.err != nil {
		c.mu.Unlock()
		return
	}
	if cause == nil {
		cause = ErrClosed
	}
	c.err = cause
	calls := c.calls
	c.calls = make(map[uint64]*call)
	c.mu.Unlock()
	close(c.ended)
	c.w.close()
	_ = c.conn.Close()
	for _, cl := range calls {
		if cl.state.CompareAndSwap(callQueued, callAbandoned) {
			cl.err = fmt.Errorf("%w: %w", ErrNotSent, cause)
		} else {
			cl.err = fmt.Errorf("%w: %w", ErrInterrupted, cause)
		}
		close(cl.done)
	}
}
