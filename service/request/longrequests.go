package request

import (
	"context"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/service/apierror"
)

const (
	// reviewEvery is how often long requests are reviewed although no token or policy has changed:
	// tokens expire, and a node may lose its state.
	reviewEvery = 500 * time.Millisecond
	// contactEvery is how often a node with long requests asks the leader for a read index.
	contactEvery = time.Second
	// minContactTimeout is enough for the response of a distant leader.
	minContactTimeout = 2 * time.Second
)

// longRequests ends watches, waiting reads and long streams whose tokens do not allow them any
// more, and reads when the node stops being readable or loses the leader. Its two goroutines run
// only while there are such requests.
type longRequests struct {
	backend *Backend
	mu      sync.Mutex
	open    map[*longRequest]struct{}
	stop    context.CancelFunc // ends the goroutines
}

// longRequest has its own copy of the access, because the request changes its own.
type longRequest struct {
	access
	// needsLeader is set if the request relies on current tokens, or waits for changes.
	needsLeader bool
	writes      bool
	end         context.CancelCauseFunc
	// response is set for a request that is sending; see Caller.Sending.
	response *longResponse
}

var errNoContact = &apierror.Error{Code: "no_leader", RetryAfter: apierror.RetrySoon,
	Text: "this node has no contact with a leader, so it may be out of date: send the request to another node"}

// enter adds a request that end ends. Call leave, once or more, before the request is done.
func (l *longRequests) enter(c *Caller, end context.CancelCauseFunc) (leave func()) {
	r := newLongRequest(c, end)
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(r)
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		l.remove(r)
	}
}

func newLongRequest(c *Caller, end context.CancelCauseFunc) *longRequest {
	needsLeader := c.waitsForChange || (c.tokens != nil && !c.readsOwnState())
	return &longRequest{access: c.access, needsLeader: needsLeader, writes: c.action.Writes, end: end}
}

// The callers of add and remove hold mu.
func (l *longRequests) add(r *longRequest) {
	if len(l.open) == 0 {
		var ctx context.Context
		ctx, l.stop = context.WithCancel(context.Background())
		l.backend.role.supervise(ctx, l)
	}
	l.open[r] = struct{}{}
}

func (l *longRequests) remove(r *longRequest) {
	delete(l.open, r)
	if len(l.open) == 0 && l.stop != nil {
		l.stop()
	}
}

func (l *longRequests) run(ctx context.Context) {
	tick := time.NewTicker(reviewEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		_, changed := l.backend.node.ACL() // before the review, which may see a later state
		if err := l.backend.node.Readable(); err != nil {
			// A response that has begun has its data.
			reads := func(r *longRequest) bool { return !r.writes && r.response == nil }
			l.endIf(reads, apierror.NotReady(err))
		}
		if l.backend.cfg.ACL {
			l.reviewTokens()
		}
		l.reviewResponses()
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

// checkContact ends the requests that need a leader once this node's state is older than
// maxStateAge. It has its own goroutine, because a distant leader must not delay the review.
func (l *longRequests) checkContact(ctx context.Context) {
	for sleep.For(ctx, contactEvery) == nil {
		err := l.backend.askLeader(ctx, max(maxStateAge-l.backend.stateAge(), minContactTimeout))
		if err != nil && ctx.Err() == nil && l.backend.stateAge() >= maxStateAge {
			l.endIf(func(r *longRequest) bool { return r.needsLeader }, errNoContact)
		}
	}
}

func (l *longRequests) endIf(matches func(*longRequest) bool, cause error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for r := range l.open {
		if matches(r) {
			r.end(cause)
		}
	}
}

func (l *longRequests) reviewTokens() {
	tokens, _ := l.backend.node.ACL()
	now := l.backend.node.ClusterTime()
	l.mu.Lock()
	defer l.mu.Unlock()
	for r := range l.open {
		if r.tokens == nil { // the request needs no token
			continue
		}
		if err := r.renew(tokens, now); err != nil {
			r.end(err)
		}
	}
}

// BeginWait prepares a watch or a blocking read. A node without a leader refuses it, and ends it
// later, because the client would take its silence for the absence of changes.
func BeginWait(ctx context.Context, c *Caller) error {
	c.waitsForChange = true
	if c.backend.stateAge() < maxStateAge {
		return nil
	}
	return c.backend.askLeader(ctx, c.backend.cfg.ReadTimeout)
}

// LongContext returns a context for a request that waits or streams. It also ends when the node
// drains, stops being readable or loses a leader that the request needs, when the token no longer
// allows the request, and when the request must give way to a smaller owner.
func LongContext(ctx context.Context, c *Caller) (context.Context, context.CancelFunc) {
	ctx, cancel := c.backend.UntilDrained(fair.NewContext(ctx, c.Owner()))
	leave := c.backend.long.enter(c, cancel)
	stop := c.ticket.OnRevoke(cancel)
	return ctx, func() { stop(); leave(); cancel(nil) }
}

// EnterWaiting counts the request as a watch or a blocking read, unless the node is stopping. leave
// ends the wait.
func EnterWaiting(c *Caller) (leave func(), err error) {
	if c.backend.Draining() {
		return nil, apierror.ErrDraining
	}
	return c.ticket.BeginWait()
}

// WaitElsewhere counts a request that waits at another node as a watch or a blocking read, until
// leave is called. Drain calls end with ErrDraining, and a revocation with its error.
func (c *Caller) WaitElsewhere(end context.CancelCauseFunc) (leave func(), err error) {
	done, err := EnterWaiting(c)
	if err != nil {
		return nil, err
	}
	stop := context.AfterFunc(c.backend.stopping, func() { end(apierror.ErrDraining) })
	stopRevoke := c.ticket.OnRevoke(end)
	return func() { stopRevoke(); stop(); done() }, nil
}
