package sim

import (
	"context"
	"io"
	"maps"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	konsul "github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// follower follows a prefix or a key with the Go client, which must handle all faults by itself, or
// as an eventSource.
type follower struct {
	*client
	api    *konsul.Client
	prefix string
	// position is the index of the last state, or its modify index for a key.
	position atomic.Uint64
}

// prefixStates has the states that one call of WatchPrefix has yielded, or an eventSource has
// shown.
type prefixStates struct {
	*call
	prefix string
	states []prefixState
	// starts has the request of each new state that must be linearizable, with the state's index.
	starts []*call
}

type prefixState struct {
	index   uint64
	entries []entry // in the order of their keys
}

// keyStates has the entries that one call of WatchKey has yielded.
type keyStates struct {
	*call
	key    string
	states []entry
}

// keyTimeout ends each request of WatchKey. The Go client cannot notice by itself that a node is
// paused, because the balancer sends its probes to other nodes.
const keyTimeout = 20 * time.Second

func (r *run) startFollowers() {
	for _, key := range []string{"a/1", configLock, "probe"} {
		f := r.newFollower(key, keyTimeout)
		r.keyFollowers = append(r.keyFollowers, f)
		r.wg.Go(func() { f.repeat(f.followKey) })
	}
	for _, prefix := range []string{"", "a/"} {
		f := r.newFollower(prefix, 0)
		r.wg.Go(func() { f.repeat(func() { f.followStates(r.ctx) }) })
		source := r.newFollower(prefix, 0)
		r.wg.Go(source.followEvents)
		r.followers = append(r.followers, f, source)
	}
	f := r.newFollower("", 0)
	r.wg.Go(func() { f.repeat(f.followChanges) })
	stale := r.newFollower(configPrefix, 0)
	r.wg.Go(func() { stale.repeat(stale.followStale) })
}

// newFollower returns a follower whose requests end after timeout; 0 = never.
func (r *run) newFollower(prefix string, timeout time.Duration) *follower {
	api, err := konsul.New(konsul.Config{
		HTTPClient: &http.Client{Transport: &balancer{client: r.newClient()}, Timeout: timeout},
		Token:      ManagementSecret,
		Timeout:    deadAfter,
	})
	if err != nil {
		panic(err) // the configuration is constant
	}
	return &follower{client: r.newClient(), api: api, prefix: prefix}
}

func (f *follower) repeat(follow func()) {
	for sleep.For(f.run.ctx, upTo(f.rand, 300*time.Millisecond)) == nil {
		follow()
	}
}

// begin returns a call that stands for a method of the Go client in reports.
func (f *follower) begin(method string) *call {
	return &call{request: request{method: method, target: f.prefix}, node: "any node", sent: f.run.now()}
}

// followStale records a short call of WatchPrefix, because only the first state may be stale.
func (f *follower) followStale() {
	ctx, cancel := context.WithCancel(f.run.ctx)
	defer cancel()
	// With a deadline, the client could give up a retry before the context has ended.
	end := time.AfterFunc(upTo(f.rand, f.run.Duration/3), cancel)
	defer end.Stop()
	f.followStates(ctx, konsul.Stale())
}

// followStates records one call of WatchPrefix. After the first state, only ctx may end it.
func (f *follower) followStates(ctx context.Context, options ...konsul.ReadOption) {
	p := &prefixStates{call: f.begin("WatchPrefix"), prefix: f.prefix}
	for state, err := range f.api.WatchPrefix(ctx, f.prefix, options...) {
		if err != nil {
			p.err = err
			break
		}
		s := prefixState{index: state.Index}
		for _, key := range slices.Sorted(maps.Keys(state.Entries)) {
			s.entries = append(s.entries, entryFromClient(state.Entries[key]))
		}
		p.states = append(p.states, s)
		f.position.Store(state.Index)
		if f.rand.IntN(20) == 0 {
			_ = sleep.For(f.run.ctx, upTo(f.rand, time.Second)) // a slow consumer
		}
	}
	p.received = f.run.now()
	add(&f.run.history, &f.run.history.states, p)
	if len(p.states) > 0 && ctx.Err() == nil {
		f.run.t.Errorf("seed %d: WatchPrefix has ended: %v", f.run.Seed, p.call)
	}
}

// followKey records one call of WatchKey. After the first state, only the run may end it.
func (f *follower) followKey() {
	k := &keyStates{call: f.begin("WatchKey"), key: f.prefix}
	for e, err := range f.api.WatchKey(f.run.ctx, k.key) {
		if err != nil {
			k.err = err
			break
		}
		if e.Time.IsZero() { // the key is missing
			e.Time = time.UnixMicro(0)
		}
		k.states = append(k.states, entryFromClient(e))
		f.position.Store(e.ModifyIndex)
	}
	k.received = f.run.now()
	add(&f.run.history, &f.run.history.keyStates, k)
	if len(k.states) > 0 && f.run.ctx.Err() == nil {
		f.run.t.Errorf("seed %d: WatchKey has ended: %v", f.run.Seed, k.call)
	}
}

// followChanges records one call of Watch as a stream, however many connections it has.
func (f *follower) followChanges() {
	from := f.run.newest.Load()
	s := &stream{call: f.begin("Watch"), prefix: f.prefix, from: from, complete: from}
	for change, err := range f.api.Watch(f.run.ctx, konsul.WatchOptions{Prefix: f.prefix, From: from}) {
		if err != nil {
			s.err = err
			break
		}
		now := f.run.now()
		for _, e := range change.Events {
			deleted := e.Type == konsul.EventDelete
			if deleted {
				// as in the stream
				e.Entry = konsul.Entry{Key: e.Key, ModifyIndex: e.Index, Time: e.Time, Author: e.Author}
			}
			s.events = append(s.events, event{
				index:    e.Index,
				deleted:  deleted,
				entry:    entryFromClient(e.Entry),
				received: now,
			})
		}
		s.events[len(s.events)-1].last = true
		s.complete = change.Index
	}
	s.received = f.run.now()
	f.run.history.addStream(s)
}

func entryFromClient(e konsul.Entry) entry {
	return entry{
		Key: e.Key, Value: string(e.Value), Flags: e.Flags, Time: wallTime(record.WallMicros(e.Time)), Author: e.Author,
		CreateIndex: e.CreateIndex, ModifyIndex: e.ModifyIndex, LockIndex: e.LockIndex, Session: e.Session,
	}
}

// balancer sends each request of a Go client to a random node. It cuts streams.
type balancer struct {
	mu     sync.Mutex // guards the client's generator
	client *client
}

// RoundTrip implements http.RoundTripper.
func (b *balancer) RoundTrip(req *http.Request) (*http.Response, error) {
	b.mu.Lock()
	address, _ := b.client.nextNode().Addrs()
	length := b.client.streamLength()
	b.mu.Unlock()

	req = req.Clone(req.Context())
	req.URL.Host, req.Host = address, address
	resp, err := b.client.run.http.Transport.RoundTrip(req)
	if err == nil && resp.Header.Get("Content-Type") == "text/event-stream" {
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(resp.Body, length), resp.Body}
	}
	return resp, err
}
