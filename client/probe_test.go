package client_test

import (
	"context"
	"errors"
	"net/http"
	"testing"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// leaveWithin is how long a request may wait for a node that hangs: 5 s, and more for a busy
// machine. Without probes and comments it would be at least 45 s.
const leaveWithin = 12 * time.Second

// hangs reads a request, a probe included, and never responds to it.
func hangs(_ http.ResponseWriter, r *http.Request, _ int) { <-r.Context().Done() }

func withIndex(index, body string) respondFunc {
	return func(w http.ResponseWriter, _ *http.Request, _ int) {
		w.Header().Set("X-Konsul-Index", index)
		reply(w, http.StatusOK, body)
	}
}

// openStream sends frames and then keeps the stream open without sending anything.
func openStream(frames string) respondFunc {
	return func(w http.ResponseWriter, r *http.Request, _ int) {
		w.Header().Set("X-Konsul-Index", "4")
		w.Write([]byte(": hello\n\n" + frames))
		w.(http.Flusher).Flush()
		<-r.Context().Done()
	}
}

func TestWaitingLeavesANodeThatHangs(t *testing.T) {
	entry := withIndex("9", `{"key":"k","value":"new","modify_index":9}`)
	for name, tc := range map[string]struct {
		hanging, well respondFunc
		wait          func(context.Context, *client.Client) error
	}{
		"a blocking read": {hangs, entry, func(ctx context.Context, c *client.Client) error {
			_, err := c.Get(ctx, "k", client.Wait(4, 0))
			return err
		}},
		"a watch": {
			script(openStream(put(5, "k", "1")), hangs), stream("9", put(6, "k", "2")),
			func(ctx context.Context, c *client.Client) error {
				_, err := collect(ctx, c, client.WatchOptions{Key: "k"}, 2)
				return err
			},
		},
		"a watch that begins": {
			hangs, stream("4", put(6, "k", "2")), func(ctx context.Context, c *client.Client) error {
				_, err := collect(ctx, c, client.WatchOptions{Key: "k"}, 1)
				return err
			},
		},
		"a heartbeat": {hangs, says(200, `{}`), func(ctx context.Context, c *client.Client) error {
			return c.Heartbeat(ctx, "web", "")
		}},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			c := newClient(t, client.Config{
				Addresses: []string{newDouble(t, tc.hanging).URL, newDouble(t, tc.well).URL},
				Timeout:   time.Minute,
			})
			begin := time.Now()
			if err := tc.wait(testkit.Context(t), c); err != nil || time.Since(begin) > leaveWithin {
				t.Errorf("after %v: %v", time.Since(begin), err)
			}
		})
	}
}

// TestWaitingStaysAtALivingNode checks that long reads stay at a node that responds to probes, and
// share them.
func TestWaitingStaysAtALivingNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const reads = 20
		d := newDouble(t, func(w http.ResponseWriter, r *http.Request, _ int) {
			if r.URL.Path != "/health/live" {
				select {
				case <-time.After(4 * time.Second):
				case <-r.Context().Done():
				}
			}
			withIndex("9", `{"key":"k","value":"new","modify_index":9}`)(w, r, 0)
		})
		c := to(t, d)
		errs := make(chan error, reads)
		for range reads {
			go func() {
				_, err := c.Get(testkit.Context(t), "k", client.Wait(4, 0))
				errs <- err
			}()
		}
		for range reads {
			if err := <-errs; err != nil {
				t.Error(err)
			}
		}
		probes := 0
		for _, r := range d.requests() {
			if r.URI == "/health/live" {
				probes++
			}
		}
		if n := len(d.requests()) - probes; n != reads || probes != 2 {
			t.Errorf("%d reads arrived, want %d; %d probes", n, reads, probes)
		}
	})
}

func TestAHangingNodeIsNamed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := newClient(t, client.Config{Addresses: []string{newDouble(t, hangs).URL}, RetryTimeout: -1})
		_, err := c.Get(testkit.Context(t), "k", client.Wait(4, 0))
		var failed *client.Error
		if !errors.As(err, &failed) || failed.Code != "connection_lost" || errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("error %v", err)
		}
	})
}
