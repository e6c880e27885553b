package harness

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
)

// Clients are ordinary clients that run besides other work. Each writes a key of its own, reads
// it through another node, and pauses. The Ledger records their writes. All but the first avoid
// a node that is down on purpose; otherwise all of them would block there.
type Clients struct {
	*Load
	mu    sync.Mutex
	begun time.Time
	spans []request // the successful ones
}

// request is a completed request.
type request struct {
	span
	what string
}

// StartClients starts n clients that run until Stop. Values are size bytes of text.
func (c *Cluster) StartClients(prefix string, n, size int, pause time.Duration) *Clients {
	ctx, cancel := context.WithCancel(context.Background())
	l := &Clients{
		begun: time.Now(),
		Load:  &Load{nodes: slices.Clone(c.Nodes), cancel: cancel, Ledger: NewLedger(prefix)},
	}
	for w := range n {
		l.wg.Go(func() {
			for i := 0; ctx.Err() == nil; i++ {
				l.once(w+i, w > 0, fmt.Sprintf("%s/%02d/%07d", prefix, w, i), Text(size))
				Hold(ctx, pause)
			}
		})
	}
	c.t.Cleanup(l.Stop)
	return l
}

// from returns the node for this turn; if working is set, the next one that is not down.
func (l *Clients) from(turn int, working bool) *Node {
	for i := range l.nodes {
		if n := l.nodes[(turn+i)%len(l.nodes)]; !working || !n.down.overlaps(time.Now(), time.Now()) {
			return n
		}
	}
	return l.nodes[turn%len(l.nodes)]
}

// once writes a key through one node and reads it through another.
func (l *Clients) once(turn int, working bool, key, value string) {
	start := time.Now()
	node := l.from(turn, working)
	if l.write(node, key, value) != nil {
		return
	}
	l.note(node, "put", start)
	node = l.from(turn+1, working)
	ctx, cancel := context.WithTimeout(context.Background(), Size(testkit.Timeout, requestTimeout, requestTimeout))
	defer cancel()
	start = time.Now()
	e, err := node.Read(ctx, key, "")
	end := time.Now()
	if err == nil && e.Value == value {
		l.note(node, "get", start)
		return
	}
	l.Ledger.mu.Lock()
	defer l.Ledger.mu.Unlock()
	if gone := (*APIError)(nil); err == nil || (errors.As(err, &gone) && gone.Status == 404) {
		l.Wrong = append(l.Wrong, fmt.Sprintf("%s: read of %s after its write was acknowledged: value %.20q, error %v",
			node.Name, key, e.Value, err))
		return
	}
	l.record(node, err, start, end)
}

// note records the duration of a request, unless its node was down on purpose in the meantime.
func (l *Clients) note(node *Node, what string, start time.Time) {
	end := time.Now()
	if node.down.overlaps(start, end) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.spans = append(l.spans, request{span{start, end}, what + " " + node.Name})
}

// Took describes the durations of the successful requests, without those during elections.
type Took struct {
	N           int
	At, Longest time.Duration
	// Slow lists requests that took longer than At, ordered by start time: at most 20.
	Slow []string
}

// Percentile returns the durations at the percentile p, which is between 0 and 1.
func (l *Clients) Percentile(p float64, elections *Elections) (t Took) {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.DeleteFunc(slices.Clone(l.spans), func(r request) bool { return elections.overlaps(r.from, r.to) })
	t.N = len(all)
	if t.N == 0 {
		return t
	}
	took := func(r request) time.Duration { return r.to.Sub(r.from) }
	slices.SortFunc(all, func(a, b request) int { return cmp.Compare(took(a), took(b)) })
	at := int(p * float64(t.N-1))
	t.At, t.Longest = took(all[at]), took(all[t.N-1])
	slow := all[at+1:]
	slices.SortFunc(slow, func(a, b request) int { return a.from.Compare(b.from) })
	for i, r := range slow {
		if i%(len(slow)/20+1) == 0 {
			t.Slow = append(t.Slow, fmt.Sprintf("%.1f+%.1fs %s",
				r.from.Sub(l.begun).Seconds(), took(r).Seconds(), r.what))
		}
	}
	return t
}

// Elections are the periods without a leader that a majority knows.
type Elections struct {
	downtime
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// WatchElections checks the leader ten times a second until Stop.
func (c *Cluster) WatchElections() *Elections {
	ctx, cancel := context.WithCancel(context.Background())
	e := &Elections{cancel: cancel}
	e.wg.Go(func() {
		var leader *Node
		seen := time.Now()
		for ; ctx.Err() == nil; Hold(ctx, 100*time.Millisecond) {
			began := time.Now()
			now, err := c.TryLeader()
			if err != nil {
				continue
			}
			// the same leader may have been down since the last check
			if now != leader || now.down.overlaps(seen, began) {
				e.add(seen, time.Now())
			}
			leader, seen = now, began
		}
		e.add(seen, time.Now())
	})
	c.t.Cleanup(e.Stop)
	return e
}

func (e *Elections) add(from, to time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.spans = append(e.spans, span{from, to})
}

// Stop ends the checks.
func (e *Elections) Stop() {
	e.cancel()
	e.wg.Wait()
}
