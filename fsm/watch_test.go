package fsm_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/fsm/watch"
	"github.com/neogan74/konsul/internal/testkit"
)

func filterMatches(f fsm.Filter, c fsmtest.Change) bool {
	key := c.Key
	switch {
	case f.Services:
		return c.Service != ""
	case f.Service != "":
		return strings.HasPrefix(c.Service, f.Service+"/")
	case c.Service != "":
		return false
	}
	if f.Key != nil {
		return key == string(f.Key)
	}
	return strings.HasPrefix(key, string(f.Prefix))
}

// wanted returns the changes that a watcher of f must receive after an index.
func (h modelLog) wanted(f fsm.Filter, after uint64) []fsmtest.Change {
	var want []fsmtest.Change
	for _, c := range h.model.Changes {
		if c.Index > after && filterMatches(f, c) {
			want = append(want, c)
		}
	}
	return want
}

func toChange(ev fsm.Event) fsmtest.Change {
	if ev.Name != "" {
		return fsmtest.Change{Index: ev.Index, Service: ev.Name + "/" + ev.ID, Deleted: ev.Deleted}
	}
	if ev.Deleted {
		return fsmtest.Change{
			Index:   ev.Index,
			Key:     string(ev.Key),
			Deleted: true,
			Time:    ev.Annotation.GetTime(),
			Author:  ev.Annotation.GetAuthor(),
		}
	}
	return fsmtest.Change{
		Index:  ev.Index,
		Key:    string(ev.Key),
		Value:  string(ev.Record.Value),
		Time:   ev.Record.Time,
		Author: ev.Record.Author,
	}
}

// follower consumes a subscription and checks it against the model as it goes.
type follower struct {
	h      modelLog
	m      *fsmtest.Machine
	filter fsm.Filter
	rand   *rand.Rand
	cursor uint64 // complete up to here
	want   []fsmtest.Change
}

func (h modelLog) follow(m *fsmtest.Machine, f fsm.Filter, from, seed uint64) *follower {
	return &follower{h: h, m: m, filter: f, rand: rand.New(rand.NewPCG(seed, 2)), cursor: from, want: h.wanted(f, from)}
}

// run reads until everything up to the end has come, leaving and resuming now
// and then.
func (w *follower) run(ctx context.Context) error {
	for len(w.want) > 0 {
		sub, err := w.m.Subscribe(w.filter, w.cursor)
		if err != nil {
			return fmt.Errorf("subscribing from %d: %w", w.cursor, err)
		}
		err = w.consume(ctx, sub, 1+w.rand.IntN(40))
		sub.Close()
		if err != nil {
			return fmt.Errorf("%+v from %d: %w", w.filter, w.cursor, err)
		}
	}
	return nil
}

func (w *follower) consume(ctx context.Context, sub *fsm.Subscription, rounds int) error {
	for ; rounds > 0 && len(w.want) > 0; rounds-- {
		events, complete, err := sub.Next(ctx)
		if err != nil {
			return err
		}
		if err := w.take(events, complete); err != nil {
			return err
		}
		if got := sub.Progress(); got < complete {
			return fmt.Errorf("progress %d after %d", got, complete)
		} else if w.rand.IntN(3) == 0 {
			// A new subscription can also resume from the index of Progress.
			w.cursor = got
			if len(w.want) > 0 && w.want[0].Index <= got {
				return fmt.Errorf("progress %d, but %+v has not come", got, w.want[0])
			}
		}
		for range w.rand.IntN(20) {
			runtime.Gosched()
		}
	}
	return nil
}

func (w *follower) take(events []fsm.Event, complete uint64) error {
	if len(events) == 0 || complete < events[len(events)-1].Index || (complete <= w.cursor && complete != 0) {
		return fmt.Errorf("%d events, complete up to %d", len(events), complete)
	}
	for _, ev := range events {
		if len(w.want) == 0 {
			return fmt.Errorf("too many: %+v", toChange(ev))
		}
		if got := toChange(ev); got != w.want[0] {
			return fmt.Errorf("got %+v, want %+v", got, w.want[0])
		}
		w.want = w.want[1:]
	}
	if len(w.want) > 0 && w.want[0].Index <= complete {
		return fmt.Errorf("complete up to %d, but %+v has not come", complete, w.want[0])
	}
	w.cursor = complete
	return nil
}

var filters = []fsm.Filter{
	{Services: true},
	{Service: "web"},
	{}, {Prefix: []byte("a/")}, {Prefix: []byte("a/1")}, {Prefix: []byte("b\x00")}, {Prefix: []byte("c")},
	{Key: []byte("a/0")}, {Key: []byte("a/5/b")}, {Key: []byte("c3")}, {Key: []byte("a/1")},
}

// Watchers that start anywhere, leave, resume and lag see every change once and
// in order, while entries are applied, some of them a second time.
func TestWatchersMissNothing(t *testing.T) {
	n := testkit.Size(1200, 3000)
	for i, ring := range []int{3, 50, 50, 400, 100_000} {
		t.Run(fmt.Sprint(ring), func(t *testing.T) {
			h := newModelLog(t, uint64(20+i), n)
			m := fsmtest.New(t)
			m.SetRing(ring, 1<<20)
			m.ApplyIn(h.logs[:n/4], h.sizes(1, 8))
			ctx := testkit.Context(t)
			var wg sync.WaitGroup
			for i := range 4 * len(filters) {
				from := uint64(i * n / 90) // some are ahead of what is applied
				w := h.follow(m, filters[i%len(filters)], from, uint64(i))
				wg.Go(func() {
					if err := w.run(ctx); err != nil {
						t.Error(err)
					}
				})
			}
			m.ApplyIn(h.logs[n/4:n/2], h.sizes(2, 8))
			m.ApplyIn(h.logs[n/3:n/2], h.sizes(3, 8)) // again
			m.ApplyIn(h.logs[n/3:], h.sizes(4, 8))
			wg.Wait()
			if m.Watchers() != 0 {
				t.Errorf("%d watchers left", m.Watchers())
			}
		})
	}
}

func next(t *testing.T, sub *fsm.Subscription) ([]fsm.Event, uint64) {
	t.Helper()
	ctx := testkit.Context(t)
	events, complete, err := sub.Next(ctx)
	if err != nil {
		t.Fatalf("next: %v", err)
	}
	return events, complete
}

func subscribe(t *testing.T, m *fsmtest.Machine, f fsm.Filter, from uint64) *fsm.Subscription {
	t.Helper()
	sub, err := m.Subscribe(f, from)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(sub.Close)
	return sub
}

// idle checks that there is nothing to read.
func idle(t *testing.T, sub *fsm.Subscription) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
	defer cancel()
	if events, _, err := sub.Next(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Fatalf("got %v, %v", events, err)
	}
}

// An idle watcher does not lag, however many other keys change.
func TestAnIdleWatcherDoesNotFallBehind(t *testing.T) {
	m := fsmtest.New(t)
	m.SetRing(4, 1<<20)
	sub := subscribe(t, m, fsm.Filter{Key: []byte("quiet")}, 0)
	for range 100 {
		m.Txn(fsmtest.Set("loud", "1"))
	}
	idle(t, sub)
	if got := sub.Progress(); got != 100 {
		t.Errorf("progress %d, want 100", got)
	}
	m.Txn(fsmtest.Set("quiet", "1"))
	for range 2 {
		m.Txn(fsmtest.Set("loud", "1"))
	}
	if base := m.RingBase(); base < 90 || base > 101 {
		t.Fatalf("ring base %d", base)
	}
	events, complete := next(t, sub)
	if len(events) != 1 || events[0].Index != 101 || complete != 103 {
		t.Errorf("%v, complete %d", events, complete)
	}
}

// One entry with more changes than the ring holds is served from history.
func TestAnEntryLargerThanTheRing(t *testing.T) {
	m := fsmtest.New(t)
	m.SetRing(10, 1<<20)
	sub := subscribe(t, m, fsm.Filter{Prefix: []byte("k")}, 0)
	var ops []*command.Op
	for i := range 600 {
		ops = append(ops, fsmtest.Set(fmt.Sprintf("k%03d", i), "v"))
	}
	m.Txn(ops...)
	m.Txn(fsmtest.DeletePrefix("k"))
	for index := uint64(1); index <= 2; {
		events, complete := next(t, sub)
		if len(events)%600 != 0 {
			t.Fatalf("an index was split: %d events up to %d", len(events), complete)
		}
		index = complete + 1
	}
	idle(t, sub)
}

func TestClosing(t *testing.T) {
	m := fsmtest.New(t)
	sub := subscribe(t, m, fsm.Filter{}, 0)
	done := make(chan error, 1)
	go func() {
		_, _, err := sub.Next(t.Context())
		done <- err
	}()
	sub.Close()
	if err := <-done; !errors.Is(err, watch.ErrUnsubscribed) {
		t.Errorf("after Close of the subscription: %v", err)
	}
	other := subscribe(t, m, fsm.Filter{}, 0)
	m.FSM.Close()
	if _, _, err := other.Next(t.Context()); !errors.Is(err, fsm.ErrClosed) {
		t.Errorf("after Close of the machine: %v", err)
	}
	if _, err := m.Subscribe(fsm.Filter{}, 0); !errors.Is(err, fsm.ErrClosed) {
		t.Errorf("subscribing after Close: %v", err)
	}
	if err := m.WaitChange(t.Context(), 0, fsm.Filter{}); !errors.Is(err, fsm.ErrClosed) {
		t.Errorf("waiting after Close: %v", err)
	}
}

// A subscription may start with entries this node has not applied yet.
func TestSubscribingAheadOfThisNode(t *testing.T) {
	m := fsmtest.New(t)
	sub := subscribe(t, m, fsm.Filter{}, 3)
	for range 5 {
		m.Txn(fsmtest.Set("k", "1"))
	}
	events, complete := next(t, sub)
	if len(events) != 2 || events[0].Index != 4 || complete != 5 {
		t.Errorf("got %v up to %d", events, complete)
	}
}
