package harness

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
)

// Ledger records the results of writes. Every key is written only once, by one writer.
type Ledger struct {
	mu      sync.Mutex
	Prefix  string
	acked   map[string]Ack
	unknown map[string]string // key -> value; the key may exist
	refused map[string]bool   // the key must not exist
	Errors  map[string]int    // documented errors by text, and broken connections
	Wrong   []string          // errors that a client must not get
	broken  []broken
}

// broken is a connection that broke while the node was not marked as down.
type broken struct {
	node *Node
	span
	err error
}

// NewLedger returns an empty ledger for keys below prefix.
func NewLedger(prefix string) *Ledger {
	return &Ledger{
		Prefix:  prefix,
		acked:   map[string]Ack{},
		unknown: map[string]string{},
		refused: map[string]bool{},
		Errors:  map[string]int{},
	}
}

// Ack is an acknowledged write.
type Ack struct {
	Value      string
	Index      uint64
	Start, End time.Time
}

// Load is a set of running writers.
type Load struct {
	*Ledger
	nodes  []*Node // the nodes at the start; later ones get no traffic from it
	cancel context.CancelFunc
	wg     sync.WaitGroup
	burst  atomic.Int64 // writes left that a Light run sends without a pause

	// goClients is nil if each write is a single request.
	goClients map[*Node]*client.Client
	// sharedWrites counts the acknowledged writes that have the index of another one.
	sharedWrites atomic.Int64
}

const (
	// requestTimeout bounds a request of a load while the test has the processors for itself.
	requestTimeout = 15 * time.Second
	// burstWrites is the number of acknowledged writes that Run waits for.
	burstWrites = 200
	// lightInterval is the time between two writes of all writers in a Light run.
	lightInterval = 15 * time.Millisecond
)

// StartWriters starts n writers that write to all nodes in turn until Stop. Values are size
// bytes of text. In a Light run the writers are slow outside of Run.
func (c *Cluster) StartWriters(prefix string, n, size int) *Load {
	return c.startWriters(prefix, n, size, nil)
}

func (c *Cluster) startWriters(prefix string, n, size int, goClients map[*Node]*client.Client) *Load {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Load{nodes: slices.Clone(c.Nodes), cancel: cancel, Ledger: NewLedger(prefix), goClients: goClients}
	for w := range n {
		l.wg.Go(func() { l.writer(ctx, w, n, size) })
	}
	c.t.Cleanup(l.Stop)
	return l
}

// Stop ends the writers after their current write.
func (l *Load) Stop() {
	l.cancel()
	l.wg.Wait()
}

// Run lets the writers work at full speed until burstWrites more writes are acknowledged. It takes
// at least d unless the run is Light. The writers keep their speed for a moment afterwards, so that
// a fault meets writes in progress.
func (l *Load) Run(t testing.TB, d time.Duration) {
	t.Helper()
	want := l.Acked() + burstWrites
	sharedBefore := l.sharedWrites.Load()
	if !Light() {
		Hold(t.Context(), d)
	}
	testkit.Until(t, "more acknowledged writes", func() bool {
		l.burst.Store(burstWrites / 2)
		return l.Acked() >= want
	})
	testkit.Until(t, "writes that share a log entry", func() bool {
		l.burst.Store(burstWrites / 2)
		return l.goClients == nil || l.sharedWrites.Load() > sharedBefore
	})
}

func (l *Load) writer(ctx context.Context, w, writers, size int) {
	for i := 0; ctx.Err() == nil; i++ {
		node := l.nodes[(w+i)%len(l.nodes)]
		key := fmt.Sprintf("%s/%02d/%07d", l.Prefix, w, i)
		var err error
		if l.goClients != nil && rand.IntN(groupSize) == 0 {
			err = l.writeGroup(node, key, size)
		} else {
			err = l.write(node, key, Text(size))
		}
		switch {
		case Light() && l.burst.Add(-1) < 0:
			Hold(ctx, time.Duration(writers)*lightInterval)
		case err != nil:
			Hold(ctx, 20*time.Millisecond) // a node that is down refuses at once
		}
	}
}

// write sends one write and records its result.
func (l *Load) write(node *Node, key, value string) error {
	put := func(ctx context.Context, key string, value []byte) (uint64, error) {
		w, err := node.Put(ctx, key, value, "")
		return w.ModifyIndex, err
	}
	return l.writeWith(put, node, key, value)
}

// putFunc writes a key, and returns its modify index.
type putFunc func(ctx context.Context, key string, value []byte) (uint64, error)

func (l *Load) writeWith(put putFunc, node *Node, key, value string) error {
	ctx, cancel := context.WithTimeout(context.Background(), Size(testkit.Timeout, requestTimeout, requestTimeout))
	defer cancel()
	start := time.Now()
	index, err := put(ctx, key, []byte(value))
	end := time.Now()
	if err == nil && index == 0 {
		err = errors.New("acknowledged without an index")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch OutcomeOf(err) {
	case Done:
		l.acked[key] = Ack{value, index, start, end}
		return nil
	case NotDone:
		l.refused[key] = true
	default:
		l.unknown[key] = value
	}
	l.record(node, err, start, end)
	return err
}

// record records an error and whether it was allowed.
func (l *Ledger) record(node *Node, err error, start, end time.Time) {
	if e := (*APIError)(nil); errors.As(err, &e) {
		text := fmt.Sprintf("%d %s", e.Status, e.Code)
		l.Errors[text]++
		if !Documented(e) || e.Status < 429 {
			l.Wrong = append(l.Wrong, node.Name+": "+e.Error())
		}
		return
	}
	l.Errors["connection: "+node.Name]++
	if !node.down.overlaps(start, end) {
		l.broken = append(l.broken, broken{node, span{start, end}, err})
	}
}

// Saw records an error of a client that does not write to this ledger. Every documented response
// is allowed, and a broken connection if the node was down.
func (l *Ledger) Saw(node *Node, err error, start time.Time) {
	if err == nil || errors.Is(err, context.Canceled) || errors.Is(err, context.DeadlineExceeded) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if e := (*APIError)(nil); errors.As(err, &e) && Documented(e) {
		l.Errors[fmt.Sprintf("%d %s", e.Status, e.Code)]++
		return
	}
	l.record(node, err, start, time.Now())
}

// Acked returns the number of acknowledged writes so far.
func (l *Ledger) Acked() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.acked)
}

// Acks returns a copy of the acknowledged writes.
func (l *Ledger) Acks() map[string]Ack {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := make(map[string]Ack, len(l.acked))
	maps.Copy(m, l.acked)
	return m
}

// Unknowns returns a copy of the writes with an unknown outcome.
func (l *Ledger) Unknowns() map[string]string {
	l.mu.Lock()
	defer l.mu.Unlock()
	m := make(map[string]string, len(l.unknown))
	maps.Copy(m, l.unknown)
	return m
}

// PauseAfter returns the time from t to the first acknowledgement of a write that started after t.
func (l *Ledger) PauseAfter(t time.Time) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	best := time.Duration(math.MaxInt64)
	for _, a := range l.acked {
		if a.Start.After(t) {
			best = min(best, a.End.Sub(t))
		}
	}
	return best
}

// WaitWrite waits until a write that started after the given time is acknowledged, and returns
// the result of PauseAfter.
func (l *Ledger) WaitWrite(t testing.TB, after time.Time) time.Duration {
	t.Helper()
	testkit.Until(t, "an acknowledged write", func() bool { return l.PauseAfter(after) < math.MaxInt64 })
	return l.PauseAfter(after)
}

// NoWrongErrors fails the test if a client got an undocumented error.
func (l *Ledger) NoWrongErrors(t testing.TB) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	t.Logf("%d acknowledged, %d refused, %d unknown; errors: %v",
		len(l.acked), len(l.refused), len(l.unknown), l.Errors)
	wrong := slices.Clone(l.Wrong)
	for _, b := range l.broken {
		if !b.node.down.overlaps(b.from, b.to) { // MarkEnded may have been called later
			wrong = append(wrong, fmt.Sprintf("%s was up from %s to %s: %v",
				b.node.Name, b.from.Format("05.000"), b.to.Format("05.000"), b.err))
		}
	}
	for i, w := range wrong {
		if i == 10 {
			t.Errorf("... and %d more", len(wrong)-i)
			break
		}
		t.Error("a client saw: " + w)
	}
}

// Text returns n bytes of random text.
func Text(n int) string {
	const letters = "abcdefghijklmnopqrstuvwxyz0123456789"
	b := make([]byte, n)
	for i := range b {
		b[i] = letters[rand.IntN(len(letters))]
	}
	return string(b)
}

// LongestPause returns the longest time between from and to without an acknowledged write.
func (l *Ledger) LongestPause(from, to time.Time) (longest time.Duration) {
	l.mu.Lock()
	ends := []time.Time{from, to}
	for _, a := range l.acked {
		if a.End.After(from) && a.End.Before(to) {
			ends = append(ends, a.End)
		}
	}
	l.mu.Unlock()
	slices.SortFunc(ends, time.Time.Compare)
	for i := 1; i < len(ends); i++ {
		longest = max(longest, ends[i].Sub(ends[i-1]))
	}
	return longest
}

// Hold waits for d, or until ctx ends, while a fault or a load lasts. Do not use it to wait for
// a condition that can be polled.
func Hold(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}
