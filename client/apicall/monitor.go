package apicall

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// The faults of a node that end its waiting requests.
var (
	errNodeHangs    = errors.New("the node hangs: it does not respond to GET /health/live either")
	errNodeCutOff   = errors.New("the node has no contact with the leader, but another node has")
	errNodeNotReady = errors.New("the node is not ready, but another node is")
)

// isNodeFault reports whether a check has ended the attempt with this error.
func isNodeFault(err error) bool {
	return errors.Is(err, errNodeHangs) || errors.Is(err, errNodeCutOff) || errors.Is(err, errNodeNotReady)
}

// check is a test that runs periodically while a request waits for a node.
type check struct {
	// every is the time between runs, and the least time before the first; see firstRun.
	every time.Duration
	// run returns the fault of a node, if it has one, and the node to use instead.
	run func(*Caller, context.Context, *endpoint) (instead *endpoint, fault error)
}

var (
	// slowCheck is for requests that a healthy node serves at once. It needs several nodes.
	slowCheck = &check{500 * time.Millisecond, (*Caller).compare}
	// leftCheck makes watches and blocking reads follow the other calls. It needs several nodes.
	leftCheck = &check{time.Second, (*Caller).compareIfLeft}
	// hangCheck is for requests that may take long, and for a client with only one address.
	hangCheck = &check{1500 * time.Millisecond, (*Caller).detectHang}
)

// settleTime is how long requests that have left a node with errNodeNotReady stay at the next one.
// In a slow cluster the nodes can be not ready in turn, and a write that always moved would never
// finish.
const settleTime = 5 * time.Second

// monitors has the running checks of a client. All requests that wait for one node share them.
type monitors struct {
	// latency is the response time of the last ordinary request, as a time.Duration.
	latency atomic.Int64

	mu      sync.Mutex
	running map[monitorKey]*monitor
	// notReady is the last node whose requests have ended with errNodeNotReady, at notReadyAt.
	notReady   *endpoint
	notReadyAt time.Time
}

type monitorKey struct {
	address *endpoint
	check   *check
}

// monitor runs one check of one node, for at least one waiting request.
type monitor struct {
	waiting map[*waiting]struct{}
	stop    context.CancelFunc
}

// waiting is a request that waits for a node.
type waiting struct {
	caller *Caller
	// mayMove is set if the request leaves a node that is merely not ready.
	mayMove bool
	cancel  context.CancelCauseFunc
	over    bool // guarded by monitors.mu
}

// monitorAttempt runs the checks that suit a request until done is called.
func (c *Caller) monitorAttempt(address *endpoint, req *Request, cancel context.CancelCauseFunc) (done func()) {
	switch {
	case !req.long() && c.NumNodes() > 1:
		return c.monitor(slowCheck, address, req, cancel)
	case !req.repeatable(): // ending it would only lose its result
		return func() {}
	case !req.waits():
		return c.monitor(hangCheck, address, req, cancel)
	}
	stopHangCheck := c.monitor(hangCheck, address, req, cancel)
	stopLeftCheck := c.monitor(leftCheck, address, req, cancel)
	return func() {
		stopHangCheck()
		stopLeftCheck()
	}
}

// monitor runs a check until done is called. A fault moves later calls to another node, and may end
// the request through cancel; see monitors.report. A fast request costs only a timer.
func (c *Caller) monitor(ch *check, address *endpoint, req *Request, cancel context.CancelCauseFunc) (done func()) {
	key := monitorKey{address, ch}
	w := &waiting{caller: c, mayMove: req.repeatable() && !req.Hedged, cancel: cancel}
	timer := time.AfterFunc(c.monitors.firstRun(ch), func() { c.monitors.join(key, w) })
	return func() {
		stopped := timer.Stop()
		if !stopped {
			c.monitors.leave(key, w)
		}
	}
}

// firstRun returns how long a request waits before a check begins. A request is not suspect while
// it is about as slow as the last one: in a slow cluster, chance decides which node's probe returns
// first, and each request that ends must be repeated.
func (s *monitors) firstRun(ch *check) time.Duration {
	usual := time.Duration(s.latency.Load())
	return max(ch.every, min(2*usual, maxFirstRun))
}

// maxFirstRun bounds the time for which a client that has seen a slow response ignores a fault.
const maxFirstRun = 3 * time.Second

// join adds a request. The first one starts the monitor.
func (s *monitors) join(key monitorKey, w *waiting) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if w.over {
		return
	}
	m := s.running[key]
	if m == nil {
		ctx, stop := context.WithCancel(context.Background())
		m = &monitor{waiting: map[*waiting]struct{}{}, stop: stop}
		s.running[key] = m
		go s.run(ctx, w.caller, key)
	}
	m.waiting[w] = struct{}{}
}

// leave removes a request. The last one stops the monitor.
func (s *monitors) leave(key monitorKey, w *waiting) {
	s.mu.Lock()
	defer s.mu.Unlock()
	w.over = true
	m := s.running[key]
	if m == nil {
		return
	}
	delete(m.waiting, w)
	if len(m.waiting) == 0 {
		m.stop()
		delete(s.running, key)
	}
}

// run repeats a check until ctx ends.
func (s *monitors) run(ctx context.Context, c *Caller, key monitorKey) {
	for ctx.Err() == nil {
		instead, fault := key.check.run(c, ctx, key.address)
		if fault != nil && ctx.Err() == nil {
			s.report(key, instead, fault)
		}
		_ = sleep.For(ctx, key.check.every)
	}
}

// report moves later calls away from a faulty node. It ends the requests of the check that has
// found the fault, and the node's watches and blocking reads.
//
// A node that is merely not ready may still finish a write, so it keeps those that are hedged or
// cannot be repeated.
func (s *monitors) report(key monitorKey, instead *endpoint, fault error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	mayFinish := errors.Is(fault, errNodeNotReady)
	settling := s.notReady != key.address && time.Since(s.notReadyAt) < settleTime
	if mayFinish && !settling {
		s.notReady = key.address
		s.notReadyAt = time.Now()
	}
	for _, m := range []*monitor{s.running[key], s.running[monitorKey{key.address, leftCheck}]} {
		if m == nil {
			continue
		}
		for w := range m.waiting {
			w.caller.current.CompareAndSwap(key.address, instead)
			if !mayFinish || (w.mayMove && !settling) {
				w.cancel(fault)
			}
		}
	}
}
