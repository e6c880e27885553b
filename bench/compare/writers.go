package compare

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/bench/loadgen"
)

// A writer starts a put every callInterval, and cancels it after callTimeout.
const (
	callInterval = 20 * time.Millisecond
	callTimeout  = 5 * time.Second
)

// connectEach returns one client for each member, the leader's first. A client has n addresses, and
// the first is that of its member.
func connectEach(s system, n int) (clients []Target, err error) {
	for turn := range members {
		c, err := s.connect(s.members(turn)[:n], clientOptions{})
		if err != nil {
			closeAll(clients)
			return nil, err
		}
		clients = append(clients, c)
	}
	return clients, nil
}

func closeAll(clients []Target) {
	for _, c := range clients {
		_ = c.Close() // the measurement is over
	}
}

// callOnce runs one operation within callTimeout.
func callOnce(ctx context.Context, c Target, op loadgen.Op) error {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	worker, err := c.NewWorker(ctx, 0)
	if err != nil {
		return err
	}
	defer worker.Close()
	return worker.Do(ctx, &op)
}

// callRecord is the outcome of one put.
type callRecord struct {
	start, end time.Time
	err        error
}

// callSteadily calls put every callInterval until ctx ends, and returns the calls in the order of
// their ends. Like a service with independent requests, it does not wait for earlier calls.
func callSteadily(ctx context.Context, put func() error) (calls []callRecord) {
	var mu sync.Mutex
	var running sync.WaitGroup
	ticker := time.NewTicker(callInterval)
	defer ticker.Stop()
	for ctx.Err() == nil {
		running.Go(func() {
			start := time.Now()
			err := put()
			mu.Lock()
			defer mu.Unlock()
			calls = append(calls, callRecord{start, time.Now(), err})
		})
		<-ticker.C
	}
	running.Wait()
	return calls
}

// writeDuring calls work while each client writes, and returns the calls of each client.
func writeDuring(ctx context.Context, clients []Target, valueSize int, work func() error) ([][]callRecord, error) {
	ctx, cancel := context.WithCancel(ctx)
	value := randomValue(rand.NewChaCha8([32]byte{}), valueSize)
	calls := make([][]callRecord, len(clients))
	var writers sync.WaitGroup
	for i, c := range clients {
		put := func() error {
			return callOnce(ctx, c, loadgen.Op{Kind: loadgen.Put, Key: rand.Uint64N(defaultKeys), Value: value})
		}
		writers.Go(func() { calls[i] = callSteadily(ctx, put) })
	}
	err := work()
	cancel()
	writers.Wait()
	return calls, err
}

// waitTime is how long a client has waited for a successful write or for an event.
type waitTime struct {
	time.Duration
	// unfinished is set if the client was still waiting at the end of the measurement.
	unfinished bool
}

func compareWaits(a, b waitTime) int { return cmp.Compare(a.Duration, b.Duration) }

func (w waitTime) String() string {
	text := fmt.Sprintf("%.2f s", w.Seconds())
	if w.Duration < 100*time.Millisecond {
		text = fmt.Sprintf("%.1f ms", w.Seconds()*1000)
	}
	if w.unfinished {
		return "over " + text
	}
	return text
}

// impact is what the clients have observed in one measurement.
type impact struct {
	// waits has the figure of each client.
	waits              []waitTime
	calls, failedCalls int
	locks, lostLocks   int
	// elections is the number of terms that have begun.
	elections uint64
}

func (m impact) worstWait() waitTime { return slices.MaxFunc(m.waits, compareWaits) }

// impactOf evaluates the calls of each client between two times. It does not count a call whose
// deadline is after the end, because it would see the successes of such calls but not the timeouts.
func impactOf(clients [][]callRecord, begin, end time.Time) (m impact, err error) {
	for _, calls := range clients {
		wroteBefore := slices.ContainsFunc(calls, func(c callRecord) bool {
			return c.err == nil && c.end.Before(begin)
		})
		if !wroteBefore {
			return m, errors.New("a client had no successful write during the warm-up: use an idle machine")
		}
		m.waits = append(m.waits, longestPause(calls, begin, end))
		for _, c := range calls {
			if c.end.Before(begin) || end.Sub(c.start) <= callTimeout {
				continue
			}
			m.calls++
			if c.err != nil {
				m.failedCalls++
			}
		}
	}
	return m, nil
}

// longestPause returns the longest time without a successful call, from the last success before
// begin until end.
func longestPause(calls []callRecord, begin, end time.Time) waitTime {
	var longest time.Duration
	previous := begin
	for _, c := range calls {
		if c.err != nil || c.end.After(end) {
			continue
		}
		if c.end.After(begin) {
			longest = max(longest, c.end.Sub(previous))
		}
		previous = c.end
	}
	last := end.Sub(previous)
	return waitTime{max(longest, last), last > longest}
}
