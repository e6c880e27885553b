package peer

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// wideBounds has no effective limits, for tests that are not about them.
var wideBounds = Bounds{Request: MaxBody, Response: MaxBody, InFlight: 1 << 30, Time: time.Minute}

func TestNoMethodWithoutBounds(t *testing.T) {
	for name, b := range map[string]Bounds{
		"none":             {},
		"no request":       {Response: 1, InFlight: 1, Time: 1},
		"no response":      {Request: 1, InFlight: 1, Time: 1},
		"no memory":        {Request: 1, Response: 1, Time: 1},
		"no time":          {Request: 1, Response: 1, InFlight: 1},
		"more than a body": {Request: MaxBody + 1, Response: 1, InFlight: 1 << 30, Time: 1},
	} {
		func() {
			defer func() {
				if recover() == nil {
					t.Errorf("%s: registered", name)
				}
			}()
			NewServer().Handle(1, b, func(context.Context, string, []byte) ([]byte, error) { return nil, nil })
		}()
	}
}

// The server enforces a method's bounds, whatever callers and handler do.
func TestMethodsKeepTheirBounds(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const bounded, stuck = 50, 51
		l, c := node(t, "c"), client(t, "c")
		l.server.Handle(bounded, Bounds{Request: 10, Response: 10, InFlight: 10, Time: time.Minute},
			func(_ context.Context, _ string, b []byte) ([]byte, error) {
				return append(b, b...), nil
			})
		entered := make(chan struct{}, 1)
		l.server.Handle(stuck, Bounds{Request: 10, Response: 10, InFlight: 10, Time: 300 * time.Millisecond},
			func(ctx context.Context, _ string, _ []byte) ([]byte, error) {
				entered <- struct{}{}
				<-ctx.Done()
				return nil, ctx.Err()
			})
		call := func(method uint16, size int) error {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			_, err := c.Call(ctx, "server", l.Addr().String(), method, make([]byte, size))
			return err
		}
		code := func(err error) uint16 {
			var e *Error
			if !errors.As(err, &e) {
				t.Fatalf("not a response: %v", err)
			}
			return e.Code
		}
		if err := call(bounded, 5); err != nil {
			t.Fatal(err)
		}
		if got := code(call(bounded, 11)); got != CodeTooLarge {
			t.Errorf("a request over its bound: code %d", got)
		}
		bubble.Tick() // a request is released after its response is queued
		if got := code(call(bounded, 6)); got != CodeTooLarge {
			t.Errorf("a response over its bound: code %d", got)
		}
		first := make(chan error, 1)
		go func() { first <- call(stuck, 10) }()
		<-entered
		if got := code(call(stuck, 10)); got != CodeBusy {
			t.Errorf("more in hand than the bound: code %d", got)
		}
		if got := code(<-first); got != CodeInternal {
			t.Errorf("a handler that takes longer than its bound: code %d", got)
		}
	})
}
