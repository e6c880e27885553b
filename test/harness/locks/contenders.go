// Package locks has contenders that compete for locks through all nodes, and checks that no
// lock was ever held by two at once. All contenders are in one process and share its monotonic
// clock.
//
// A holder relies on its lock from the answer to its acquisition until a TTL after it sent the
// last successful renewal, or until it sends the release. A careful client can determine this
// period by its own clock. During it
//
//   - no other contender may rely on the same lock;
//   - no other contender may have used a greater fencing token with the guarded resource;
//   - the session may not end.
//
// This package is not meant for other modules: its API may change in any release.
package locks

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/test/harness"
)

// Config is the load of a run.
type Config struct {
	Contenders int
	Locks      int
	TTL        time.Duration
	// Timeout of one request.
	Timeout time.Duration
	// BothAPIs sends half of the requests to /v1. The nodes need a session_ttl_min of at most TTL.
	BothAPIs bool
}

// Default returns a load of a few contenders for each lock, with sessions that outlive an
// election.
func Default() Config {
	return Config{Contenders: 9, Locks: 3, TTL: time.Second, Timeout: 2 * time.Second}
}

// Run starts contenders. They run until the Check of the returned judge.
func Run(t testing.TB, c *harness.Cluster, o Config) *Judge {
	t.Helper()
	ctx, cancel := context.WithCancel(context.Background())
	j := newJudge()
	var wg sync.WaitGroup
	for i := range o.Contenders {
		k := &contender{j: j, nodes: c.Nodes, o: o, key: fmt.Sprintf("locks/%d", i%o.Locks)}
		wg.Go(func() {
			for ctx.Err() == nil {
				k.round(ctx)
			}
		})
	}
	j.stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(j.stop)
	return j
}

// contender creates one session after the other and tries to hold one lock.
type contender struct {
	j     *Judge
	nodes []*harness.Node
	o     Config
	key   string

	session string
	// until is the end of the session by this contender's own clock. The session may live
	// longer, but not shorter.
	until time.Duration
	renew time.Duration // when to renew next
}

// lockAPI is the native API of a node, or Consul's.
type lockAPI interface {
	CreateSession(ctx context.Context, ttl, lockDelay time.Duration) (string, error)
	RenewSession(ctx context.Context, id string) error
	DestroySession(ctx context.Context, id string) error
	Acquire(ctx context.Context, key, session string, value []byte) (uint64, error)
	Release(ctx context.Context, key, session string) error
}

// ask sends one request to a random node and returns when it was sent and answered.
func (k *contender) ask(send func(ctx context.Context, n lockAPI) error) (sent, answered time.Duration, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), k.o.Timeout)
	defer cancel()
	node := k.nodes[rand.IntN(len(k.nodes))]
	var api lockAPI = node
	if k.o.BothAPIs && rand.IntN(2) == 0 {
		api = node.Consul()
	}
	sent = k.j.now()
	err = send(ctx, api)
	answered = k.j.now()
	k.j.count(err)
	return sent, answered, err
}

// round runs one session.
func (k *contender) round(ctx context.Context) {
	delay := []time.Duration{0, 0, 200 * time.Millisecond}[rand.IntN(3)]
	sent, _, err := k.ask(func(ctx context.Context, n lockAPI) (err error) {
		k.session, err = n.CreateSession(ctx, k.o.TTL, delay)
		return err
	})
	if err != nil {
		harness.Hold(ctx, 50*time.Millisecond)
		return
	}
	k.until, k.renew = sent+k.o.TTL, sent+k.o.TTL/3
	for ctx.Err() == nil && k.j.now() < k.until {
		if k.tryLock() {
			return
		}
		k.keep()
		harness.Hold(ctx, time.Duration(5+rand.IntN(30))*time.Millisecond)
	}
	_, _, _ = k.ask(func(ctx context.Context, n lockAPI) error { return n.DestroySession(ctx, k.session) })
}

// keep renews the session when it is due.
func (k *contender) keep() {
	if k.j.now() < k.renew {
		return
	}
	sent, answered, err := k.ask(func(ctx context.Context, n lockAPI) error { return n.RenewSession(ctx, k.session) })
	k.notLost(answered, err, "a renewal")
	if err == nil {
		k.until, k.renew = sent+k.o.TTL, sent+k.o.TTL/3
	} else {
		k.renew = answered + k.o.TTL/20
	}
}

// notLost checks that a live session is not reported as missing.
func (k *contender) notLost(answered time.Duration, err error, what string) {
	if code(err) == "session_not_found" && answered < k.until {
		k.j.wrong("%s of session %s was answered %v before its TTL could have passed: %v",
			what, k.session, k.until-answered, err)
	}
}

// tryLock tries to acquire the lock. If it succeeds, it holds the lock to the end of the
// session.
func (k *contender) tryLock() bool {
	token, start, ok := k.acquire()
	if !ok || start >= k.until {
		return false // not acquired, or too late to rely on
	}
	h := &hold{key: k.key, session: k.session, token: token, start: start}
	k.hold(h)
	k.j.held(h)
	return true
}

// acquire waits in the queue with half of the native requests.
func (k *contender) acquire() (token uint64, answered time.Duration, ok bool) {
	_, answered, err := k.ask(func(ctx context.Context, n lockAPI) (err error) {
		if node, native := n.(*harness.Node); native && rand.IntN(2) == 0 {
			token, err = node.AcquireInTurn(ctx, k.key, k.session, []byte(k.session), k.o.TTL/4)
			return err
		}
		token, err = n.Acquire(ctx, k.key, k.session, []byte(k.session))
		return err
	})
	k.notLost(answered, err, "an acquisition")
	return token, answered, err == nil
}

// endings are the ways in which holders end.
var endings = []string{"release", "destroy", "abandon", "abandon"}

// hold uses the guarded resource until it releases the lock, or until the session's time is
// over by its own clock.
func (k *contender) hold(h *hold) {
	h.ending = endings[rand.IntN(len(endings))]
	enough := h.start + time.Duration(rand.Int64N(int64(3*k.o.TTL/2)))
	for {
		now := k.j.now()
		if now >= k.until {
			h.end, h.ending = k.until, h.ending+", expired"
			return
		}
		k.j.use(h, k.until)
		switch {
		case now < enough:
			k.keep()
		case h.ending == "abandon": // no more requests for the session
		default:
			k.giveUp(h)
			return
		}
		if rand.IntN(20) == 0 && now < enough {
			k.again(h)
		}
		harness.Hold(context.Background(), time.Duration(1+rand.IntN(20))*time.Millisecond)
	}
}

// again acquires a lock that the session already holds. The token must not change while the
// session lives.
func (k *contender) again(h *hold) {
	var token uint64
	_, answered, err := k.ask(func(ctx context.Context, n lockAPI) (err error) {
		token, err = n.Acquire(ctx, k.key, k.session, []byte(k.session))
		return err
	})
	switch {
	case answered >= k.until:
	case err == nil && token != h.token:
		k.j.wrong("%s: session %s held it with token %d, and acquired it again with %d",
			k.key, k.session, h.token, token)
	case harness.OutcomeOf(err) == harness.NotDone && status(err) == http.StatusConflict:
		k.j.wrong("%s: session %s holds it with token %d, but: %v", k.key, k.session, h.token, err)
	}
}

// giveUp releases the lock or destroys the session. The holder stops relying on the lock when
// it sends the request.
func (k *contender) giveUp(h *hold) {
	sent, answered, err := k.ask(func(ctx context.Context, n lockAPI) error {
		if h.ending == "destroy" {
			return n.DestroySession(ctx, k.session)
		}
		return n.Release(ctx, k.key, k.session)
	})
	h.end = min(sent, k.until)
	k.notLost(answered, err, h.ending)
	if code(err) == "not_holder" && answered < k.until {
		k.j.wrong("%s: session %s holds it with token %d, but: %v", k.key, k.session, h.token, err)
	}
}

func code(err error) string {
	if e := (*harness.APIError)(nil); errors.As(err, &e) {
		return e.Code
	}
	return ""
}

func status(err error) int {
	if e := (*harness.APIError)(nil); errors.As(err, &e) {
		return e.Status
	}
	return 0
}
