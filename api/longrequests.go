package api

import (
	"context"
	"net/http"
	"sync"
	"time"
)

// reviewEvery is how often long requests are reviewed although no token or policy has changed: tokens
// expire, and a node may lose the leader.
const reviewEvery = 500 * time.Millisecond

// longRequests ends watches, waiting reads and long streams whose tokens do not allow them any more. One
// goroutine does it for all of them, and runs only while there are any.
type longRequests struct {
	s    *Server
	mu   sync.Mutex
	open map[*longRequest]struct{}
	stop context.CancelFunc // ends the goroutine
}

// longRequest has its own copy of the access, because the request changes its own.
type longRequest struct {
	access
	ownState bool
	end      context.CancelCauseFunc
}

var errNoContact = &failure{status: http.StatusServiceUnavailable, code: "no_leader", retryAfter: retrySoon,
	text: "this node has had no contact with a leader for 10 s, so the token may have been deleted"}

// enter adds a request that end ends. Call leave, once or more, before the request is done.
func (l *longRequests) enter(c *call, end context.CancelCauseFunc) (leave func()) {
	if !l.s.cfg.ACL {
		return func() {}
	}
	r := &longRequest{access: c.access, ownState: c.ownState(), end: end}
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.open) == 0 {
		var ctx context.Context
		ctx, l.stop = context.WithCancel(context.Background())
		go l.run(ctx)
	}
	l.open[r] = struct{}{}
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if delete(l.open, r); len(l.open) == 0 {
			l.stop()
		}
	}
}

func (l *longRequests) run(ctx context.Context) {
	tick := time.NewTicker(reviewEvery)
	defer tick.Stop()
	for ctx.Err() == nil {
		_, changed := l.s.node.ACL() // before the review, which may see a later state
		l.review(ctx)
		select {
		case <-changed:
		case <-tick.C:
		case <-ctx.Done():
		}
	}
}

func (l *longRequests) review(ctx context.Context) {
	if l.s.tokenAge() > maxTokenAge/2 {
		_ = l.s.askLeader(ctx, askPatience) // tokenAge says whether it worked
	}
	outdated := l.s.tokenAge() >= maxTokenAge
	tokens, _ := l.s.node.ACL()
	now := l.s.node.ClusterTime()
	l.mu.Lock()
	defer l.mu.Unlock()
	for r := range l.open {
		if outdated && !r.ownState {
			r.end(errNoContact)
		} else if err := r.renew(tokens, now); err != nil {
			r.end(err)
		}
	}
}
