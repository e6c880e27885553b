package sim

import (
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

// follower follows a prefix with the Go client, which must handle all faults by itself.
type follower struct {
	*client
	api    *konsul.Client
	prefix string
	// position is the index of the last state.
	position atomic.Uint64
}

// prefixStates has the states that one call of WatchPrefix has yielded.
type prefixStates struct {
	*call
	prefix string
	states []prefixState
}

type prefixState struct {
	index   uint64
	entries []entry // in the order of their keys
}

func (r *run) startFollowers() {
	for _, prefix := range []string{"", "a/"} {
		f := r.newFollower(prefix)
		r.followers = append(r.followers, f)
		r.wg.Go(func() { f.repeat(f.followStates) })
	}
	f := r.newFollower("")
	r.wg.Go(func() { f.repeat(f.followChanges) })
}

func (r *run) newFollower(prefix string) *follower {
	api, err := konsul.New(konsul.Config{
		HTTPClient: &http.Client{Transport: &balancer{client: r.newClient()}},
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

// followStates records one call of WatchPrefix. After the first state, only the run may end it.
func (f *follower) followStates() {
	p := &prefixStates{call: f.begin("WatchPrefix"), prefix: f.prefix}
	for state, err := range f.api.WatchPrefix(f.run.ctx, f.prefix) {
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
	if len(p.states) > 0 && f.run.ctx.Err() == nil {
		f.run.t.Errorf("seed %d: WatchPrefix has ended: %v", f.run.Seed, p.call)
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
				e.Entry = konsul.Entry{Key: e.Key, ModifyIndex: e.Index, Time: e.Time, Author: e.Author} // as in the stream
			}
			s.events = append(s.events, event{index: e.Index, deleted: deleted, entry: entryFromClient(e.Entry), received: now})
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

// balancer sends each request of a Go client to a random node. It cuts streams, and shortens the
// first page of a list, so that the few keys of a run need a second one.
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
	if query := req.URL.Query(); req.URL.Path == "/kv" && !query.Has("after") {
		query.Set("limit", "2")
		req.URL.RawQuery = query.Encode()
	}
	resp, err := b.client.run.http.Transport.RoundTrip(req)
	if err == nil && resp.Header.Get("Content-Type") == "text/event-stream" {
		resp.Body = struct {
			io.Reader
			io.Closer
		}{io.LimitReader(resp.Body, length), resp.Body}
	}
	return resp, err
}
