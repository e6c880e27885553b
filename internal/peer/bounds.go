package peer

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"
)

// Bounds are the resources that the requests of one method may use on a node. The server
// enforces them.
type Bounds struct {
	// Request and Response are the largest bodies, in bytes; at most MaxBody.
	Request, Response int
	// InFlight bounds the bytes of requests, of all callers together, that handlers process at
	// once; further requests fail with CodeBusy.
	InFlight int64
	// Time bounds a request, whatever the caller's deadline is.
	Time time.Duration
	// Unguarded exempts the method from Server.Guard: its handler checks the caller.
	Unguarded bool
}

// Small returns bounds for requests and responses of a few fields.
func Small(t time.Duration) Bounds {
	return Bounds{Request: 64 << 10, Response: 1 << 20, InFlight: 8 << 20, Time: t}
}

// requestCost is added to the body size of each request, for its goroutine and context.
const requestCost = 4 << 10

// method is a registered method.
type method struct {
	Bounds
	handler  Handler
	forming  bool // only for connections of KindForming
	inFlight atomic.Int64
}

func newMethod(id uint16, b Bounds, h Handler) *method {
	validRequest := 0 < b.Request && b.Request <= MaxBody
	validResponse := 0 < b.Response && b.Response <= MaxBody
	oneRequestFits := b.InFlight >= int64(b.Request)
	if !validRequest || !validResponse || !oneRequestFits || b.Time <= 0 {
		panic(fmt.Sprintf("peer: method %d has no bounds, or they are out of range: %+v", id, b))
	}
	return &method{Bounds: b, handler: h}
}

// admit reserves capacity for a request; release returns it.
func (m *method) admit(size int) bool {
	n := int64(size + requestCost)
	if m.inFlight.Add(n) > m.InFlight+requestCost {
		m.inFlight.Add(-n)
		return false
	}
	return true
}

func (m *method) release(size int) { m.inFlight.Add(-int64(size + requestCost)) }

// time returns the time limit of a request whose caller waits leftMS (0 = forever).
func (m *method) time(leftMS uint32) time.Duration {
	if leftMS == 0 {
		return m.Time
	}
	return min(m.Time, time.Duration(leftMS)*time.Millisecond)
}

// cutShort reports whether a request ended because of the method's limit and not the caller's
// deadline.
func (m *method) cutShort(ctx context.Context, leftMS uint32) bool {
	return errors.Is(ctx.Err(), context.DeadlineExceeded) && m.time(leftMS) == m.Time
}
