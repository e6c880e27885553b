package peer

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

const (
	batched = 210
	refused = 211
	slowly  = 212
	big     = 213
)

// batches starts a node with batch methods.
func batches(t *testing.T) (l *Listener, calls, requests *atomic.Int64) {
	t.Helper()
	l = node(t, "c")
	calls, requests = new(atomic.Int64), new(atomic.Int64)
	l.server.HandleBatch(batched, wideBounds, func(rs []*Request) {
		calls.Add(1)
		requests.Add(int64(len(rs)))
		go func() { // responds later, in another order, from another goroutine
			for i := len(rs) - 1; i >= 0; i-- {
				rs[i].Respond([]byte(rs[i].From()+":"+string(rs[i].Body)), nil)
			}
			rs[0].Flush()
		}()
	})
	l.server.HandleBatch(refused, wideBounds, func(rs []*Request) {
		for _, r := range rs {
			r.Respond(nil, fmt.Errorf("wrapped: %w", &Error{Code: 123, Text: "no"}))
			r.Flush()
		}
	})
	l.server.HandleBatch(slowly, wideBounds, func(rs []*Request) {
		for _, r := range rs {
			r.Handle(func(ctx context.Context, from string, body []byte) ([]byte, error) {
				time.Sleep(time.Millisecond)
				return append([]byte(from+" waited:"), body...), ctx.Err()
			})
		}
	})
	l.server.HandleBatch(big, wideBounds, func(rs []*Request) {
		for _, r := range rs {
			r.Respond(make([]byte, MaxBody+1), nil)
			r.Flush()
		}
	})
	return l, calls, requests
}

func TestBatchesRespondToEachRequest(t *testing.T) {
	l, calls, requests := batches(t)
	c := client(t, "c")
	ctx := testkit.Context(t)
	var wg sync.WaitGroup
	for i := range 1000 {
		wg.Add(1)
		go func() {
			defer wg.Done()
			body := strings.Repeat("x", i)
			method, want := uint16(batched), "client:"+body
			switch i % 10 {
			case 1:
				method = echo
			case 2:
				method, want = slowly, "client waited:"+body
			}
			got, err := c.Call(ctx, "server", l.Addr().String(), method, []byte(body))
			if err != nil || string(got) != want {
				t.Errorf("call %d: %d bytes, %v", i, len(got), err)
			}
		}()
	}
	wg.Wait()
	if requests.Load() != 800 {
		t.Errorf("%d requests", requests.Load())
	}
	t.Logf("%d requests in %d batches", requests.Load(), calls.Load())
}

func TestErrorsOfBatchesCrossTheWire(t *testing.T) {
	l, _, _ := batches(t)
	c := client(t, "c")
	var remote *Error
	_, err := c.Call(testkit.Context(t), "server", l.Addr().String(), refused, nil)
	if !errors.As(err, &remote) || remote.Code != 123 {
		t.Errorf("refused: %v", err)
	}
	_, err = c.Call(testkit.Context(t), "server", l.Addr().String(), big, nil)
	if !errors.As(err, &remote) || remote.Code != CodeTooLarge {
		t.Errorf("too large a response: %v", err)
	}
}

func TestBatchesAreToldTheDeadline(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		l, _, _ := batches(t)
		c := client(t, "c")
		const left = 215
		l.server.HandleBatch(left, wideBounds, func(rs []*Request) {
			for _, r := range rs {
				r.Respond([]byte(fmt.Sprint(r.Deadline.IsZero(), time.Until(r.Deadline) > testkit.Timeout-2*time.Second)), nil)
				r.Flush()
			}
		})
		if got, err := c.Call(testkit.Context(t), "server", l.Addr().String(), left, nil); err != nil || string(got) != "false true" {
			t.Errorf("with a deadline: %s, %v", got, err)
		}
		if got, err := c.Call(context.Background(), "server", l.Addr().String(), left, nil); err != nil || string(got) != "true false" {
			t.Errorf("without one: %s, %v", got, err)
		}
	})
}

// The id of the client's request arrives with that call and with no other.
func TestRequestIDsArrive(t *testing.T) {
	l, c := node(t, "c"), client(t, "c")
	const one, batch = 216, 217
	l.server.Handle(one, wideBounds, func(ctx context.Context, _ string, _ []byte) ([]byte, error) { return []byte(RequestID(ctx)), nil })
	l.server.HandleBatch(batch, wideBounds, func(rs []*Request) {
		for _, r := range rs {
			r.Respond([]byte(r.RequestID()), nil)
			r.Flush()
		}
	})
	for _, method := range []uint16{one, batch} {
		for given, want := range map[string]string{"": "", "order-4711": "order-4711", strings.Repeat("x", maxOrigin+1): ""} {
			ctx := testkit.Context(t)
			if given != "" {
				ctx = WithRequestID(ctx, given)
			}
			if got, err := c.Call(ctx, "server", l.Addr().String(), method, nil); err != nil || string(got) != want {
				t.Errorf("method %d: %.20q arrives as %.20q, %v", method, given, got, err)
			}
		}
	}
}

// A caller that is gone or does not read must not block the responding goroutine.
func TestResponsesNeverWait(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		ss := &session{w: newWriter(nil)}
		done := make(chan struct{})
		go func() {
			defer close(done)
			for i := range 10 {
				r := &Request{ss: ss, m: newMethod(1, wideBounds), frame: frame{id: uint64(i)}}
				r.Respond(make([]byte, MaxBody), nil)
				r.Flush()
			}
		}()
		select {
		case <-done:
		case <-time.After(5 * time.Second):
			t.Fatal("a response waits for a caller that does not read")
		}
		ss.w.close() // ends the wait for space in the queue
		(&Request{ss: ss, m: newMethod(1, wideBounds)}).Respond(nil, nil)
	})
}

func TestAMethodIsRegisteredOnce(t *testing.T) {
	s := NewServer()
	s.HandleBatch(1, wideBounds, func([]*Request) {})
	for name, again := range map[string]func(){
		"batch": func() { s.HandleBatch(1, wideBounds, func([]*Request) {}) },
		"plain": func() { s.Handle(1, wideBounds, nil) },
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s: registered twice", name)
				}
			}()
			again()
		}()
	}
}
