package sim

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"time"

	konsul "github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// writerPause is the time between two calls of a series.
const writerPause = 300 * time.Millisecond

// writer is a program that writes a key and renews a session through one Go client, which has the
// default settings and the addresses of all nodes. The checker gets its calls like all others.
type writer struct {
	run *run
	// first is the node of the first address.
	first *member
	// timeout is that of each call.
	timeout        time.Duration
	session        string
	puts, renewals series
}

// series is a sequence of calls of one kind.
type series struct {
	name   string
	client *client

	mu              sync.Mutex
	last, succeeded *call
	longestPause    time.Duration // between two successes
}

func (r *run) newWriter(first *member, timeout time.Duration) *writer {
	var addresses []string
	for _, m := range append([]*member{first}, r.others(first)...) {
		address, _ := m.Addrs()
		addresses = append(addresses, address)
	}
	api, err := konsul.New(konsul.Config{Addresses: addresses, HTTPClient: r.http})
	if err != nil {
		panic(err) // the addresses are valid
	}
	shared := &crowd{api: api, author: authors[0], oneAuthor: true, keyed: r.rand.IntN(2) == 0}
	w := &writer{
		run: r, first: first, timeout: timeout,
		puts:     series{name: "write", client: r.newClient()},
		renewals: series{name: "renewal", client: r.newClient()},
	}
	w.puts.client.crowd = shared
	w.renewals.client.crowd = shared
	return w
}

func (w *writer) createSession(ttl time.Duration) error {
	create := &command.SessionCreate{Name: w.renewals.client.unique(), Ttl: int64(ttl)}
	spec := wire.SessionSpec{Name: create.Name, TTL: wire.Duration(ttl), LockDelay: new(wire.Duration(0))}
	got := w.write(w.renewals.client, change{create, post("/sessions", spec)}, nil)
	var created wire.SessionCreated
	_ = json.Unmarshal(got.body, &created) // an error leaves the id empty
	if created.ID == "" {
		return fmt.Errorf("%s creates no session: %v", w.first.ID(), got)
	}
	w.session = created.ID
	w.puts.last, w.puts.succeeded = got, got
	w.renewals.last, w.renewals.succeeded = got, got
	return nil
}

// start starts both series, which continue until ctx ends.
func (w *writer) start(ctx context.Context) {
	w.run.wg.Go(func() { w.puts.repeat(ctx, w.put) })
	w.run.wg.Go(func() {
		w.renewals.repeat(ctx, w.renew)
		w.endSession()
	})
}

// endSession destroys the session, because its TTL can be longer than healAll waits.
func (w *writer) endSession() {
	for sleep.For(w.run.ctx, writerPause) == nil {
		got := w.write(w.renewals.client, destroySession(w.session), nil)
		if got.index != 0 {
			return
		}
	}
}

// put writes a value that needs a large packet.
func (w *writer) put(c *client) *call {
	ch := single(fsmtest.Set("writers/"+w.first.ID(), c.unique()+strings.Repeat(".", largePacket)))
	if c.crowd.keyed {
		ch.request.idempotencyKey = c.unique()
	}
	return w.write(c, ch, goWrite(ch.command.(*command.Txn), ch.request.idempotencyKey))
}

func (w *writer) renew(c *client) *call {
	renew := func(ctx context.Context, api *konsul.Client, _ konsul.Option) (any, error) {
		return nil, api.RenewSession(ctx, w.session)
	}
	return w.write(c, renewSession(w.session), renew)
}

// write makes one call of the Go client, and records it. If do is nil, it sends a plain request.
func (w *writer) write(c *client, ch change, do goCall) *call {
	recorded := &write{identity: c.sign(&ch)}
	recorded.txn, _ = ch.command.(*command.Txn)
	ch.request.timeout = w.timeout
	var got *call
	if do == nil {
		got = w.run.send(w.first, ch.request)
	} else {
		got = c.callGo(ch.request, do)
	}
	recorded.attempts = []*call{got}
	w.run.history.addWrite(recorded)
	return got
}

func (s *series) repeat(ctx context.Context, step func(*client) *call) {
	for sleep.For(ctx, writerPause) == nil {
		s.add(step(s.client))
	}
}

func (s *series) add(c *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.last = c
	if c.status == http.StatusOK {
		s.longestPause = max(s.longestPause, c.received-s.succeeded.received)
		s.succeeded = c
	}
}

// hasSucceededSince reports whether a call that began at or after a time has succeeded.
func (s *series) hasSucceededSince(at time.Duration) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.succeeded.sent >= at
}

// takeLongestPause returns the longest time without a success, and the last call. It returns each
// pause that has ended only once.
func (s *series) takeLongestPause(now time.Duration) (time.Duration, *call) {
	s.mu.Lock()
	defer s.mu.Unlock()
	pause := max(s.longestPause, now-s.succeeded.received)
	s.longestPause = 0
	return pause, s.last
}
