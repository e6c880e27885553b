package loadgen

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/clock/sleep"
)

// audience is the set of watchers of a run of the watch workload. Before the writers start, all
// watchers are connected and have received the begin mark. Each ends when it receives the end
// mark.
type audience struct {
	cfg      *Config
	target   *HTTPTarget
	run      runID
	epoch    time.Time // reference of the stamps' times
	writers  []*stamper
	watchers []*watcher

	ready  chan struct{} // receives once for each watcher that saw the begin mark
	left   chan *watcher // receives each watcher when it ends
	cancel context.CancelFunc
	group  sync.WaitGroup
	events atomic.Int64 // events of the run's writes, over all watchers, warm-up included

	interrupted bool
	lastErr     error
}

func newAudience(cfg *Config) *audience {
	target, _ := cfg.Target.(*HTTPTarget) // Config.Check has verified the type
	return &audience{cfg: cfg, target: target, run: newRunID(), epoch: time.Now(),
		ready: make(chan struct{}, cfg.Clients), left: make(chan *watcher, cfg.Clients)}
}

// writer returns a Worker that stamps the writes of worker.
func (a *audience) writer(id int, worker Worker) Worker {
	s := &stamper{Worker: worker, audience: a, id: uint16(id)}
	a.writers = append(a.writers, s)
	return s
}

// start connects the watchers. After an error none is left running.
func (a *audience) start(ctx context.Context) error {
	ctx, a.cancel = context.WithCancel(ctx)
	err := a.begin(ctx)
	if err != nil {
		a.stop()
	}
	return err
}

func (a *audience) begin(ctx context.Context) error {
	for id := range a.cfg.Clients {
		w, err := newWatcher(a, id)
		if err != nil {
			return err
		}
		a.watchers = append(a.watchers, w)
	}
	from, err := a.watchers[0].position(ctx)
	if err != nil {
		return err
	}
	for _, w := range a.watchers {
		a.group.Go(func() {
			w.run(ctx, from)
			a.left <- w
		})
	}
	if err := a.mark(ctx, beginMark); err != nil {
		return fmt.Errorf("writing the begin mark: %w", err)
	}
	return a.gather(ctx)
}

// gather waits until all watchers have seen the begin mark.
func (a *audience) gather(ctx context.Context) error {
	timer := time.NewTimer(a.timeout())
	defer timer.Stop()
	for n := range a.watchers {
		select {
		case <-a.ready:
			timer.Reset(a.timeout())
		case w := <-a.left:
			if w.err != nil {
				return w.err
			}
			return ctx.Err()
		case <-timer.C:
			return fmt.Errorf("%d of %d watchers had no event within %v",
				len(a.watchers)-n, len(a.watchers), a.timeout())
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

// finish waits until all events have arrived, or none has arrived for a while.
func (a *audience) finish(ctx context.Context) {
	defer a.stop()
	if ctx.Err() == nil {
		if err := a.mark(ctx, endMark); err != nil {
			a.lastErr = fmt.Errorf("writing the end mark: %w", err)
		} else {
			a.await(ctx)
		}
	}
	a.interrupted = ctx.Err() != nil
}

func (a *audience) await(ctx context.Context) {
	ticker := time.NewTicker(min(a.timeout()/10, time.Second))
	defer ticker.Stop()
	events := a.events.Load()
	since := time.Now()
	for n := 0; n < len(a.watchers); {
		select {
		case <-a.left:
			n++
			continue
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if now := a.events.Load(); now != events {
			events = now
			since = time.Now()
			continue
		}
		// A watcher that started again after a reset may have skipped the end mark.
		if time.Since(since) > a.timeout() || a.mark(ctx, endMark) != nil {
			return
		}
	}
}

// timeout returns how long to wait for the next event.
func (a *audience) timeout() time.Duration {
	if a.target.Timeout > 0 {
		return a.target.Timeout
	}
	return defaultHTTPTimeout
}

// stop ends the watchers and waits for them.
func (a *audience) stop() {
	a.cancel()
	a.group.Wait()
	for _, w := range a.watchers {
		w.client.CloseIdleConnections()
	}
}

// mark writes a mark and repeats it after a failure; duplicates do no harm. It must not run
// while writers do.
func (a *audience) mark(ctx context.Context, which uint64) error {
	value := append([]byte(nil), newValues(a.cfg.ValueSize, a.cfg.Seed).at(0)...)
	stamp{writer: marker, seq: which, sent: time.Since(a.epoch)}.put(value, a.run)
	begin := time.Now()
	for {
		err := a.writers[0].Worker.Do(ctx, &Op{Kind: Put, Value: value})
		var httpErr *HTTPError
		refused := errors.As(err, &httpErr) && httpErr.Status >= 400 && httpErr.Status < 500 && httpErr.Status != 429
		if err == nil || refused || ctx.Err() != nil || time.Since(begin) > a.timeout() {
			return err
		}
		_ = sleep.For(ctx, 50*time.Millisecond) // the next attempt checks ctx
	}
}

// watcher is one watch of all the keys.
type watcher struct {
	audience *audience
	client   *client.Client
	tally    *tally
	begun    bool // it saw the begin mark
	ended    bool // it saw the end mark
	err      error

	resets, compactions, disconnects int64
}

// newWatcher makes the watcher with this number, from 0. Watchers are spread over the addresses
// like the clients.
func newWatcher(a *audience, id int) (*watcher, error) {
	addresses := a.target.Addresses
	n := id % len(addresses)
	addresses = append(append([]string(nil), addresses[n:]...), addresses[:n]...)
	c, err := client.New(client.Config{
		Addresses: addresses,
		Token:     a.target.Token,
		TLS:       a.target.TLS,
		Timeout:   a.target.Timeout,
	})
	if err != nil {
		return nil, err
	}
	return &watcher{audience: a, client: c, tally: newTally(len(a.writers))}, nil
}

// run calls follow and ignores its error after the end of the run.
func (w *watcher) run(ctx context.Context, from uint64) {
	if err := w.follow(ctx, from); err != nil && ctx.Err() == nil {
		w.err = err
	}
}

// follow watches until the end mark. After ErrReset or ErrCompacted it continues from the
// current index, as the API requires.
func (w *watcher) follow(ctx context.Context, from uint64) error {
	for {
		err := w.stream(ctx, from)
		switch {
		case err == nil:
			return nil
		case client.IsReset(err):
			w.resets++
		case client.IsCompacted(err):
			w.compactions++
		default:
			return err
		}
		_ = sleep.For(ctx, 10*time.Millisecond) // while data is replaced, every watch is refused
		from, err = w.position(ctx)
		if err != nil {
			return err
		}
		w.tally.reset(func(writer int) uint64 { return w.audience.writers[writer].sent.Load() })
	}
}

// position returns the current index: every later write has a higher one. A
// real consumer would also read the data.
func (w *watcher) position(ctx context.Context) (uint64, error) {
	page, err := w.client.ListKeys(ctx, client.ListOptions{Prefix: w.audience.target.Prefix, PageSize: 1})
	return page.Meta.Index, err
}

// stream watches until the end (nil), or until the watch fails.
func (w *watcher) stream(ctx context.Context, from uint64) error {
	o := client.WatchOptions{
		Prefix:       w.audience.target.Prefix,
		From:         from,
		OnDisconnect: func(error) { w.disconnects++ },
	}
	for change, err := range w.client.Watch(ctx, o) {
		if err != nil {
			return err
		}
		for i := range change.Events {
			w.take(&change.Events[i])
		}
		if w.ended {
			return nil
		}
	}
	return ctx.Err()
}

func (w *watcher) take(event *client.Event) {
	a := w.audience
	arrived := time.Since(a.epoch)
	s, ok := stampOf(event.Entry.Value, a.run)
	switch {
	case !ok || (s.writer != marker && int(s.writer) >= len(a.writers)):
		w.tally.foreign++
	case s.writer != marker:
		w.tally.add(event.Index, event.Key, s, arrived)
		a.events.Add(1)
	case s.seq == endMark:
		w.ended = true
	case !w.begun:
		w.begun = true
		a.ready <- struct{}{}
	}
}
