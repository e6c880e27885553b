package client_test

import (
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

const renewalTTL = 15 * time.Second

// renewalDelays has the time that the n-th renewal takes, from 1, on a node that passes all probes.
var renewalDelays = map[string]func(n int32) time.Duration{
	"each takes 9 s": func(int32) time.Duration { return 9 * time.Second },
	"one hangs behind a load balancer": func(n int32) time.Duration {
		if n == 1 {
			return time.Hour
		}
		return 0
	},
}

// delayRenewals delays the requests whose path ends with suffix, and drops cancelled ones.
func delayRenewals(suffix string, delay func(n int32) time.Duration, respond respondFunc) respondFunc {
	var renewals atomic.Int32
	return running(healthy, func(w http.ResponseWriter, r *http.Request, n int) {
		if strings.HasSuffix(r.URL.Path, suffix) && sleep.For(r.Context(), delay(renewals.Add(1))) != nil {
			return
		}
		respond(w, r, n)
	})
}

// serveLock returns the responses of a cluster with one lock, which its nodes share.
func serveLock(t *testing.T) respondFunc {
	t.Helper()
	f := newFakeLock(t)
	return func(w http.ResponseWriter, r *http.Request, _ int) { f.ServeHTTP(w, r) }
}

// assertKeepsLock acquires a lock, and checks that the client still holds it after four TTLs.
func assertKeepsLock(t *testing.T, c *client.Client) {
	t.Helper()
	lock, err := c.Lock(t.Context(), "k", client.LockOptions{TTL: renewalTTL})
	require.NoError(t, err)
	time.Sleep(4 * renewalTTL)
	assert.NoError(t, lock.Err())
	assert.NoError(t, lock.Unlock(t.Context()))
}

func TestALockOutlastsSlowRenewals(t *testing.T) {
	for name, delay := range renewalDelays {
		bubble.Run(t, name, func(t *testing.T) {
			node := newDouble(t, delayRenewals("/renew", delay, serveLock(t)))
			assertKeepsLock(t, to(t, node))
		})
	}
}

func TestALockLeavesANodeWhereOnlyRenewalsHang(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		serve := serveLock(t)
		stuck := newDouble(t, delayRenewals("/renew", func(int32) time.Duration { return time.Hour }, serve))
		other := newDouble(t, running(healthy, serve))
		assertKeepsLock(t, to(t, stuck, other))
	})
}

func TestSlowRenewalsMoveNoCallsToANodeThatHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		serve := serveLock(t)
		slow := newDouble(t, delayRenewals("/renew", func(int32) time.Duration { return 7 * time.Second }, serve))
		paused := newDouble(t, delayed(time.Hour, healthy))
		assertKeepsLock(t, to(t, slow, paused))
	})
}

func TestARegistrationOutlastsSlowHeartbeats(t *testing.T) {
	for name, delay := range renewalDelays {
		bubble.Run(t, name, func(t *testing.T) {
			var renewed atomic.Pointer[time.Time]
			renew := func(w http.ResponseWriter, _ *http.Request, _ int) {
				renewed.Store(new(time.Now()))
				reply(w, 200, registered)
			}
			node := newDouble(t, delayRenewals("/heartbeat", delay, renew))
			service := client.Service{Name: "web", Address: "a", Port: 1, TTL: renewalTTL}
			r, err := to(t, node).KeepAlive(t.Context(), service, client.KeepAliveOptions{})
			require.NoError(t, err)
			defer r.Close(t.Context())
			for range 60 {
				time.Sleep(time.Second)
				require.Less(t, time.Since(*renewed.Load()), renewalTTL, "the instance has expired")
			}
		})
	}
}

func TestHeartbeatsThatHangDoNotPileUp(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		hang := delayed(time.Hour, healthy)
		node := newDouble(t, running(healthy, onPath("/services/web/heartbeat", hang, says(200, registered))))
		service := client.Service{Name: "web", Address: "a", Port: 1, TTL: 3 * time.Second}
		r, err := to(t, node).KeepAlive(t.Context(), service, client.KeepAliveOptions{})
		require.NoError(t, err)
		defer r.Close(t.Context())
		time.Sleep(10 * time.Second)
		assert.Equal(t, 4, node.count("/services/web/heartbeat"))
	})
}

func TestOnlyAHedgedHeartbeatStaysAtANodeThatIsNotReady(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		fast := says(200, registered)
		slow := newDouble(t, running(notReady, onPath("/services/web/heartbeat", delayed(3*time.Second, fast), fast)))
		other := newDouble(t, fast)
		service := client.Service{Name: "web", Address: "a", Port: 1, TTL: renewalTTL}
		r, err := to(t, slow, other).KeepAlive(t.Context(), service, client.KeepAliveOptions{})
		require.NoError(t, err)
		defer r.Close(t.Context())
		time.Sleep(renewalTTL/3 + 4*time.Second)
		assert.Zero(t, other.count("/services"))

		require.NoError(t, to(t, slow, other).Heartbeat(t.Context(), "web", ""))
		assert.Equal(t, 1, other.count("/services"))
	})
}

// A starved node is sometimes silent for a second, while another one responds at once.
func TestAWriteThatIsAsSlowAsTheLastOneStays(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		starved := script(delayed(900*time.Millisecond, healthy), delayed(1500*time.Millisecond, healthy))
		c := to(t, newDouble(t, starved), newDouble(t, healthy))
		for range 3 {
			_, err := timedPut(c)
			require.NoError(t, err)
		}
	})
}

func TestASlowNodeGetsFewRequests(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node := newDouble(t, running(healthy, delayed(3*time.Second, failure(400, "invalid_request"))))
		c := to(t, node)
		var calls sync.WaitGroup
		for range 150 {
			calls.Go(func() { _, _ = timedPut(c) })
			time.Sleep(20 * time.Millisecond)
		}
		requests := node.count("/kv") + node.count("/bulk")
		calls.Wait()
		assert.Less(t, requests, 20, "for 150 calls in 3 s")
	})
}
