// Package peer carries requests between the nodes of a cluster, many at a time over one connection,
// on the port that Raft also uses. See "Requests between nodes" in
// raftstore/internal/transport/DESIGN.md.
package peer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/security/nodetls"
)

const (
	minBackoff = 20 * time.Millisecond
	maxBackoff = time.Second
)

// Client calls methods of other nodes. It keeps one connection for each node and sends many
// requests at a time over it.
type Client struct {
	dialer *Dialer

	mu     sync.Mutex
	links  map[target]*link
	closed bool
}

// target is a node and the address at which it is expected.
type target struct{ id, addr string }

// NewClient returns a client that connects at the first call.
func NewClient(d *Dialer) *Client {
	return &Client{dialer: d, links: make(map[target]*link)}
}

// Call runs method on node id at addr. If the other node responds with an error, it is an *Error.
// Without a response the error is ErrNotSent (certainly not executed) or ErrInterrupted (unknown).
// The other node does not start the request after the deadline of ctx. Another node at addr never
// gets the request: the error is ErrNotSent and ErrWrongNode.
func (c *Client) Call(ctx context.Context, id, addr string, method uint16, body []byte) ([]byte, error) {
	if len(body) > MaxBody {
		return nil, fmt.Errorf("%w: %w: %d bytes", ErrNotSent, ErrTooLarge, len(body))
	}
	l, err := c.link(target{id, addr})
	if err != nil {
		return nil, err
	}
	for repeated := false; ; repeated = true {
		conn, err := l.connection(ctx, c.dialer)
		if err != nil {
			return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
		}
		response, err := conn.call(ctx, method, body)
		if repeated || !errors.Is(err, errSkewed) {
			return response, err
		}
	}
}

// CallForming is Call on a separate connection, for a method of HandleForming: the other node may
// be in no cluster or in another one. It only serves nodes that authenticate themselves with TLS.
func (c *Client) CallForming(ctx context.Context, addr string, method uint16, body []byte) ([]byte, error) {
	raw, _, err := c.dialer.Dial(ctx, addr, KindForming)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	return callOnce(ctx, raw, method, body)
}

// CallFormingOver is CallForming over an open connection to the node at addr, which it closes.
func (c *Client) CallFormingOver(
	ctx context.Context, conn net.Conn, addr string, method uint16, body []byte,
) ([]byte, error) {
	secured, err := c.dialer.formOver(ctx, conn, addr)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, err)
	}
	return callOnce(ctx, secured, method, body)
}

func callOnce(ctx context.Context, raw net.Conn, method uint16, body []byte) ([]byte, error) {
	conn := newClientConn(raw)
	defer func() {
		conn.close(ErrClosed)
		conn.wg.Wait()
	}()
	return conn.call(ctx, method, body)
}

// Close ends every connection. Calls in progress return ErrInterrupted or ErrNotSent.
func (c *Client) Close() {
	c.mu.Lock()
	c.closed = true
	links := c.links
	c.links = make(map[target]*link)
	c.mu.Unlock()
	for _, l := range links {
		l.close()
	}
}

func (c *Client) link(to target) (*link, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, fmt.Errorf("%w: %w", ErrNotSent, ErrClosed)
	}
	l := c.links[to]
	if l == nil {
		l = &link{target: to, pauses: sleep.Backoff{First: minBackoff, Limit: maxBackoff}}
		c.links[to] = l
	}
	return l, nil
}

// link manages the connection to one target: at most one is current, and the pause after each
// failure grows.
type link struct {
	target

	mu      sync.Mutex
	conn    *clientConn
	retired []*clientConn // outdated; they end when their requests do
	dialing chan struct{}
	lastErr error
	retryAt time.Time
	pauses  sleep.Backoff // after failed dials
	closed  bool
}

// connection returns the live connection or dials one. Concurrent callers share the dial.
func (l *link) connection(ctx context.Context, d *Dialer) (*clientConn, error) {
	for {
		l.mu.Lock()
		switch {
		case l.closed:
			l.mu.Unlock()
			return nil, ErrClosed
		case l.usable():
			conn := l.conn
			l.mu.Unlock()
			return conn, nil
		case l.dialing != nil:
			wait := l.dialing
			l.mu.Unlock()
			select {
			case <-wait:
				continue
			case <-ctx.Done():
				return nil, ctx.Err()
			}
		case time.Now().Before(l.retryAt):
			err := l.lastErr
			l.mu.Unlock()
			return nil, err
		}
		done := make(chan struct{})
		l.dialing = done
		l.mu.Unlock()
		// The dial outlives this caller's context: others wait for it too.
		go l.dial(d, done)
	}
}

// usable reports whether the connection can be used. An outdated one is used only while a new
// one cannot be dialled.
func (l *link) usable() bool {
	if l.conn == nil || l.conn.dead() {
		return false
	}
	return !l.conn.outdated() || time.Now().Before(l.retryAt)
}

func (l *link) dial(d *Dialer, done chan struct{}) {
	ctx, cancel := context.WithTimeout(context.Background(), max(dialTimeout, d.MinTimeout))
	defer cancel()
	raw, err := d.DialNode(ctx, l.id, l.addr, KindRPC)
	l.mu.Lock()
	defer l.mu.Unlock()
	defer close(done)
	l.dialing = nil
	if err == nil && l.closed {
		_ = raw.Close()
		return
	}
	if err != nil {
		l.retryAt = time.Now().Add(l.pauses.Next())
		l.lastErr = err
		return
	}
	l.pauses.Reset()
	l.lastErr = nil
	l.retryAt = time.Time{}
	if l.conn != nil && !l.conn.dead() {
		l.retire(l.conn)
	}
	l.conn = newClientConn(raw)
}

// retire closes a connection after its requests have ended.
func (l *link) retire(conn *clientConn) {
	l.retired = append(slices.DeleteFunc(l.retired, (*clientConn).dead), conn)
	time.AfterFunc(nodetls.Grace, func() { conn.close(ErrClosed) })
}

func (l *link) close() {
	l.mu.Lock()
	l.closed = true
	conns, dialing := l.retired, l.dialing
	if l.conn != nil {
		conns = append(conns, l.conn)
	}
	l.mu.Unlock()
	for _, conn := range conns {
		conn.close(ErrClosed)
		conn.wg.Wait()
	}
	if dialing != nil {
		<-dialing
	}
}
