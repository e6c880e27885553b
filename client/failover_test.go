package client_test

import (
	"context"
	"io"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

var (
	healthy  = withIndex("9", putOK)
	notReady = failure(503, "not_ready")
	noLeader = failure(503, "no_leader")
)

// running is a node that passes the probe of its liveness.
func running(readiness, calls respondFunc) respondFunc {
	return onPath("/health/live", healthy, onPath("/health/ready", readiness, calls))
}

func onPath(path string, respond, otherwise respondFunc) respondFunc {
	return func(w http.ResponseWriter, r *http.Request, n int) {
		if r.URL.Path == path {
			respond(w, r, n)
			return
		}
		otherwise(w, r, n)
	}
}

func delayed(d time.Duration, respond respondFunc) respondFunc {
	return func(w http.ResponseWriter, r *http.Request, n int) {
		_ = sleep.For(r.Context(), d)
		respond(w, r, n)
	}
}

// losesLargePackets responds only to small requests.
func losesLargePackets(w http.ResponseWriter, r *http.Request, n int) {
	var header strings.Builder
	r.Header.Write(&header)
	if header.Len()+int(r.ContentLength) > 1000 {
		hangs(w, r, n)
	}
	healthy(w, r, n)
}

// count returns the number of requests whose path begins with prefix.
func (d *double) count(prefix string) (n int) {
	for _, r := range d.requests() {
		if strings.HasPrefix(r.URI, prefix) {
			n++
		}
	}
	return n
}

// timedPut writes with a deadline of 5 s.
func timedPut(c *client.Client, options ...client.WriteOption) (time.Duration, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	begin := time.Now()
	_, err := c.Put(ctx, "k", make([]byte, 2000), options...)
	return time.Since(begin), err
}

func TestWritesLeaveABadNode(t *testing.T) {
	for name, bad := range map[string]respondFunc{
		"frozen":             hangs,
		"cut off":            running(noLeader, hangs),
		"lost large packets": losesLargePackets,
	} {
		bubble.Run(t, name, func(t *testing.T) {
			good := newDouble(t, healthy)
			nodes := []*double{newDouble(t, bad), newDouble(t, bad), good}
			c := to(t, nodes...)
			took, err := timedPut(c)
			require.ErrorIs(t, err, client.ErrOutcomeUnknown)
			assert.LessOrEqual(t, took, time.Second)
			assert.Zero(t, good.count("/kv"), "a write without a key is repeated")

			took, err = timedPut(c)
			require.NoError(t, err)
			assert.Zero(t, took)

			took, err = timedPut(to(t, nodes...), client.IdempotencyKey("once"))
			require.NoError(t, err)
			assert.LessOrEqual(t, took, time.Second)
		})
	}
}

func TestBatchedWritesLeaveAFrozenNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		frozen, good := newDouble(t, hangs), newDouble(t, healthy)
		c := to(t, frozen, good)
		var wg sync.WaitGroup
		for range 20 {
			wg.Go(func() {
				took, err := timedPut(c)
				assert.ErrorIs(t, err, client.ErrOutcomeUnknown)
				assert.Equal(t, time.Second, took)
			})
		}
		wg.Wait()
		assert.Equal(t, 1, frozen.count("/bulk"))
		assert.Len(t, good.requests(), 1, "all calls share one probe")
	})
}

func TestLongCallsAvoidAFrozenNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const work = 10 * time.Second
		frozen := newDouble(t, hangs)
		busy := newDouble(t, running(notReady, delayed(work, says(200, `{}`))))
		for name, call := range map[string]func(*client.Client) (any, error){
			"import": func(c *client.Client) (any, error) {
				return c.Backups().Import(t.Context(), pipeOf("{}"), client.ImportOptions{})
			},
			"export": func(c *client.Client) (any, error) {
				return c.Backups().Export(t.Context(), io.Discard, client.ExportOptions{})
			},
			"compaction": func(c *client.Client) (any, error) {
				return c.Admin().Compact(t.Context(), client.CompactOptions{})
			},
		} {
			begin := time.Now()
			_, err := call(to(t, frozen, busy))
			assert.NoError(t, err, name)
			assert.LessOrEqual(t, time.Since(begin), work+time.Second, name)
		}
	})
}

func TestANodeThatIsNotReadyKeepsOnlyWritesWithoutAKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		slow, good := newDouble(t, running(notReady, delayed(4*time.Second, healthy))), newDouble(t, healthy)
		c := to(t, slow, good)
		for _, want := range []time.Duration{4 * time.Second, 0} {
			took, err := timedPut(c)
			require.NoError(t, err)
			assert.Equal(t, want, took)
		}
		took, err := timedPut(to(t, slow, good), client.IdempotencyKey("once"))
		require.NoError(t, err)
		assert.LessOrEqual(t, took, time.Second)
	})
}

func TestWritesStayIfNoNodeIsBetter(t *testing.T) {
	slow := delayed(4*time.Second, healthy)
	distant := onPath("/kv/k", slow, delayed(time.Second, healthy))
	for name, nodes := range map[string][]respondFunc{
		"slow writes":    {running(healthy, slow), running(healthy, slow)},
		"slow probes":    {distant, distant},
		"slow processes": {slow, slow},
		"none is ready":  {running(notReady, slow), running(notReady, slow)},
		"no leader":      {running(noLeader, slow), running(noLeader, slow)},
		"one address":    {running(noLeader, slow)},
		"the end of an election": {
			script(slow, healthy, noLeader, running(healthy, slow)), healthy,
		},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			var doubles []*double
			for _, respond := range nodes {
				doubles = append(doubles, newDouble(t, respond))
			}
			c := to(t, doubles...)
			for _, key := range []string{"", "once"} {
				_, err := timedPut(c, client.IdempotencyKey(key))
				require.NoError(t, err)
			}
			assert.Equal(t, 2, doubles[0].count("/kv"))
		})
	}
}

func TestANodeThatServesOtherCallsDoesNotHang(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		overloaded := onPath("/kv/fast", delayed(100*time.Millisecond, healthy), delayed(2*time.Second, healthy))
		c := to(t, newDouble(t, overloaded), newDouble(t, healthy))
		var wg sync.WaitGroup
		wg.Go(func() {
			for range 20 {
				_, err := c.Put(t.Context(), "fast", nil)
				assert.NoError(t, err)
			}
		})
		_, err := timedPut(c)
		assert.NoError(t, err)
		wg.Wait()
	})
}

func TestAWriteFinishesAlthoughItMakesEachNodeNotReady(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		newNode := func() *double {
			var writing atomic.Bool
			readiness := func(w http.ResponseWriter, r *http.Request, n int) {
				if writing.Load() {
					notReady(w, r, n)
				}
			}
			return newDouble(t, running(readiness, func(w http.ResponseWriter, r *http.Request, n int) {
				writing.Store(true)
				defer writing.Store(false)
				delayed(4*time.Second, healthy)(w, r, n)
			}))
		}
		_, err := timedPut(to(t, newNode(), newNode()), client.IdempotencyKey("once"))
		assert.NoError(t, err)
	})
}

// idleStream is a watch that gets only comments.
func idleStream(w http.ResponseWriter, r *http.Request, _ int) {
	w.Header().Set("X-Konsul-Index", "4")
	for r.Context().Err() == nil {
		io.WriteString(w, ": hello\n\n")
		w.(http.Flusher).Flush()
		_ = sleep.For(r.Context(), time.Second)
	}
}

func TestWatchesAndBlockingReadsFollowOnlyFromABadNode(t *testing.T) {
	for name, tc := range map[string]struct {
		readiness, write respondFunc
		moves            int
	}{
		"a write hangs":       {notReady, hangs, 1},
		"a write is refused":  {notReady, notReady, 1},
		"a connection breaks": {healthy, hangUp, 0},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			waits := onPath("/watch", idleStream, hangs)
			second := newDouble(t, running(healthy, onPath("/kv/k", healthy, waits)))
			c := to(t, newDouble(t, running(tc.readiness, onPath("/kv/k", tc.write, waits))), second)
			go collect(t.Context(), c, client.WatchOptions{Key: "k"}, 1)
			go c.Get(t.Context(), "blocking", client.Wait(4, 5*time.Minute))
			time.Sleep(10 * time.Second)
			assert.Empty(t, second.requests())

			_, err := timedPut(c, client.IdempotencyKey("once"))
			require.NoError(t, err)
			for _, wait := range []time.Duration{1300 * time.Millisecond, time.Minute} {
				synctest.Sleep(wait)
				assert.Equal(t, tc.moves, second.count("/watch"))
				assert.Equal(t, tc.moves, second.count("/kv/blocking"))
			}
		})
	}
}
