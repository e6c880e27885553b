package apicall

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// While a request has no response, its node is probed every probeEvery. A node that does not
// respond to a probe within probeTime counts as hanging. So a request moves to another node within
// 5 s.
const (
	probeEvery = 1500 * time.Millisecond
	probeTime  = 2 * time.Second
)

// errNodeHangs is the cause of a request that a probe has ended.
var errNodeHangs = errors.New("the node hangs: it does not respond to GET /health/live either")

// probes has the nodes with waiting requests. All requests of a client that wait for one node share
// its probes.
type probes struct {
	mu    sync.Mutex
	nodes map[endpoint]*probed
}

// probed is a node with at least one waiting request.
type probed struct {
	waiting map[*waiting]struct{}
	stop    context.CancelFunc
}

// waiting is a request that has no response yet.
type waiting struct {
	cancel context.CancelCauseFunc
	over   bool // guarded by probes.mu
}

// probeWhileWaiting calls cancel with errNodeHangs if the node at address hangs before the returned
// function is called.
func (c *Caller) probeWhileWaiting(address *endpoint, cancel context.CancelCauseFunc) (done func()) {
	w := &waiting{cancel: cancel}
	timer := time.AfterFunc(probeEvery, func() { c.probes.join(c, address, w) })
	return func() {
		if !timer.Stop() {
			c.probes.leave(*address, w)
		}
	}
}

func (p *probes) join(c *Caller, address *endpoint, w *waiting) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if w.over {
		return
	}
	node := p.nodes[*address]
	if node == nil {
		ctx, stop := context.WithCancel(context.Background())
		node = &probed{waiting: map[*waiting]struct{}{}, stop: stop}
		if p.nodes == nil {
			p.nodes = map[endpoint]*probed{}
		}
		p.nodes[*address] = node
		go p.run(ctx, c, address)
	}
	node.waiting[w] = struct{}{}
}

// leave removes a request. It ends the probes of a node without waiting requests.
func (p *probes) leave(address endpoint, w *waiting) {
	p.mu.Lock()
	defer p.mu.Unlock()
	w.over = true
	node := p.nodes[address]
	if node == nil {
		return
	}
	delete(node.waiting, w)
	if len(node.waiting) == 0 {
		node.stop()
		delete(p.nodes, address)
	}
}

// run probes a node until it hangs or no request waits for it.
func (p *probes) run(ctx context.Context, c *Caller, address *endpoint) {
	for !c.hangs(ctx, address) {
		if sleep.For(ctx, probeEvery) != nil {
			return
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if ctx.Err() != nil {
		return // another goroutine probes the node by now, or none is needed
	}
	node := p.nodes[*address]
	delete(p.nodes, *address)
	node.stop()
	for w := range node.waiting {
		w.cancel(errNodeHangs)
	}
}

// hangs sends one probe and reports whether it timed out or the host is unreachable. Any response
// means that the node works. Other errors, such as a refused connection or no free file descriptor,
// do not count: the waiting requests have their own connections, which break if the process has
// ended.
func (c *Caller) hangs(ctx context.Context, address *endpoint) bool {
	ctx, cancel := context.WithTimeout(ctx, probeTime)
	defer cancel()
	var tried atomic.Bool
	httpReq, err := c.build(httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart: func(string, string) { tried.Store(true) },
		GotConn:      func(httptrace.GotConnInfo) { tried.Store(true) },
	}), address, &Request{Method: http.MethodGet, Path: "/health/live", Read: true, token: token{secret: c.tokens.Secret()}})
	if err != nil {
		return false
	}
	resp, err := c.httpFor(address).Do(httpReq)
	if err == nil {
		_, _ = io.CopyN(io.Discard, resp.Body, 1<<10) // read all of it, else the next probe needs a new connection
		resp.Body.Close()
		return false
	}
	return errors.Is(err, syscall.EHOSTUNREACH) || (tried.Load() && errors.Is(err, context.DeadlineExceeded))
}
