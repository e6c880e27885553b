package apicall

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptrace"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

const (
	livePath  = "/health/live"
	readyPath = "/health/ready"
	// probeTimeout bounds one probe.
	probeTimeout = 2 * time.Second
	// probeGrace is the time that a node gets for a probe before the client probes the others, and
	// again after one of them has responded.
	probeGrace = 250 * time.Millisecond
)

// padding makes a probe fill an Ethernet packet, so that it fails on a path that loses large
// packets.
var padding = http.Header{"X-Padding": {strings.Repeat("X", 1500)}}

// detectHang reports a node that does not respond within probeTimeout, whatever the others do.
func (c *Caller) detectHang(ctx context.Context, address *endpoint) (instead *endpoint, fault error) {
	p := c.startProbe(ctx, address, livePath, nil)
	<-p.done
	if !p.unanswered() {
		return nil, nil
	}
	c.endpoints.refresh(lookupAfterFailure)
	return c.endpoints.after(address), errNodeHangs
}

// compare reports the fault of a node only if another node does not have it. So a client stays
// where it is while the whole cluster is slow or has no leader.
func (c *Caller) compare(ctx context.Context, address *endpoint) (instead *endpoint, fault error) {
	if c.NumNodes() == 1 {
		return nil, nil
	}
	instead, responds := c.compareLiveness(ctx, address)
	switch {
	case responds:
		return c.compareReadiness(ctx, address)
	case instead != nil:
		return instead, errNodeHangs
	}
	return nil, nil
}

// compareIfLeft is compare for a node that new calls no longer use. Calls also leave healthy nodes,
// for example at their deadline, and that must not interrupt a watch.
func (c *Caller) compareIfLeft(ctx context.Context, address *endpoint) (instead *endpoint, fault error) {
	if c.current.Load() == address {
		return nil, nil
	}
	return c.compare(ctx, address)
}

// firstLive is first for a request that may take long. No check ends such a request early, so the
// client tests the node before it sends the request.
func (c *Caller) firstLive(ctx context.Context) *endpoint {
	address := c.first(ctx)
	if c.NumNodes() == 1 {
		return address
	}
	instead, _ := c.compareLiveness(ctx, address)
	if instead == nil {
		return address
	}
	c.current.CompareAndSwap(address, instead)
	return instead
}

// compareLiveness reports whether a node responds. If not, it returns one that does, or nil.
func (c *Caller) compareLiveness(ctx context.Context, address *endpoint) (instead *endpoint, responds bool) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	responses := address.responses.Load()
	own := c.startProbe(ctx, address, livePath, padding)
	// An overloaded node may delay the probe, but still responds to some requests.
	silent := func() bool { return own.unanswered() && address.responses.Load() == responses }
	own.wait(probeGrace)
	if !silent() {
		return nil, true
	}
	begin := time.Now()
	instead = c.findOther(ctx, address, livePath)
	own.wait(probeGrace + 2*time.Since(begin)) // a slow network or client delays all probes
	if !silent() {
		return nil, true
	}
	return instead, false
}

// compareReadiness returns a fault if a node says that it is not ready, after another node has said
// that it is.
func (c *Caller) compareReadiness(ctx context.Context, address *endpoint) (instead *endpoint, fault error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	own := c.startProbe(ctx, address, readyPath, nil)
	own.wait(probeGrace)
	if own.ended() && own.fault == nil {
		return nil, nil
	}
	instead = c.findOther(ctx, address, readyPath)
	if instead == nil {
		return nil, nil
	}
	if own.ended() && own.fault != nil {
		// An election may just have ended, and the nodes do not all see that at once.
		_ = sleep.For(ctx, probeGrace)
		own = c.startProbe(ctx, address, readyPath, nil)
	}
	<-own.done
	return instead, own.fault
}

// findOther probes all nodes but one, and returns the first that responds with 200, or nil. The
// remaining probes end with ctx.
func (c *Caller) findOther(ctx context.Context, except *endpoint, path string) *endpoint {
	c.endpoints.refresh(lookupAfterFailure)
	others := slices.DeleteFunc(slices.Clone(c.endpoints.all()), func(e *endpoint) bool { return e == except })
	ended := make(chan *probe, len(others))
	for _, other := range others {
		go func() {
			p := c.startProbe(ctx, other, path, padding)
			<-p.done
			ended <- p
		}()
	}
	for range others {
		p := <-ended
		if p.passed {
			return p.address
		}
	}
	return nil
}

// probe is one request for the liveness or the readiness of a node.
type probe struct {
	address *endpoint
	// started is false while the probe may wait for a free connection inside the client.
	started atomic.Bool

	done   chan struct{} // closed when the fields below are set
	passed bool
	fault  error // nil if the probe has passed, or if its failure says nothing about the node
}

// startProbe sends a probe in the background.
func (c *Caller) startProbe(ctx context.Context, address *endpoint, path string, header http.Header) *probe {
	p := &probe{address: address, done: make(chan struct{})}
	p.started.Store(c.transport != nil && c.transport.MaxConnsPerHost == 0)
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{
		ConnectStart: func(string, string) { p.started.Store(true) },
		GotConn:      func(httptrace.GotConnInfo) { p.started.Store(true) },
	})
	req := &Request{Method: http.MethodGet, Path: path, Header: header, Read: true}
	req.token.secret = c.tokens.Secret()
	go p.run(ctx, c, req)
	return p
}

// run sends the request. An error such as a refused connection or no free file descriptor is not a
// fault: the waiting requests have their own connections, which break if the process has ended.
func (p *probe) run(ctx context.Context, c *Caller, req *Request) {
	defer close(p.done)
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	httpReq, err := c.build(ctx, p.address, req)
	if err != nil {
		return
	}
	resp, err := c.httpFor(p.address).Do(httpReq)
	timedOut := p.started.Load() && errors.Is(err, context.DeadlineExceeded)
	switch {
	case err == nil:
		defer resp.Body.Close()
		p.read(resp)
	case timedOut && req.Path == readyPath: // a node that is behind waits before it responds
		p.fault = errNodeNotReady
	case timedOut, errors.Is(err, syscall.EHOSTUNREACH):
		p.fault = errNodeHangs
	}
}

// read records the response. It always reads the body, so that the connection can be used again.
func (p *probe) read(resp *http.Response) {
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxFailureBody))
	p.passed = resp.StatusCode == http.StatusOK
	if resp.StatusCode != http.StatusServiceUnavailable {
		return
	}
	p.fault = errNodeNotReady
	if errors.Is(DecodeError(resp.StatusCode, resp.Header, body), ErrNoLeader) {
		p.fault = errNodeCutOff
	}
}

// wait returns when the probe has ended, or after d.
func (p *probe) wait(d time.Duration) {
	select {
	case <-p.done:
	case <-time.After(d):
	}
}

func (p *probe) ended() bool {
	select {
	case <-p.done:
		return true
	default:
		return false
	}
}

// unanswered reports whether the node has failed to respond so far.
func (p *probe) unanswered() bool {
	if p.ended() {
		return errors.Is(p.fault, errNodeHangs)
	}
	return p.started.Load()
}
