package admission

import (
	"sync"

	"golang.org/x/time/rate"

	"github.com/neogan74/konsul/internal/fair"
)

// clientID is a network, or a token. Many tokens may come from one address, and one
// token from many.
type clientID struct {
	network string
	token   string
}

// addressOf returns the client at host:port; see fair.Address.
func addressOf(remote string) clientID { return clientID{network: fair.Address(remote)} }

// clients limits the concurrent requests and the request rate of each client. It remembers only
// clients that have a request open, or have sent one within the last second.
type clients struct {
	requests, waits int
	rate            rate.Limit // requests a second; 0 = no limit

	mu      sync.Mutex
	by      map[clientID]usage
	sweepAt int // the size of by at which idle clients are removed
}

type usage struct {
	requests, waits int
	limiter         *rate.Limiter // nil without a limit
}

// fewClients is the number of clients below which idle ones are not worth removing.
const fewClients = 1024

func newClients(cfg Config) *clients {
	share := func(of int) int { return (of*cfg.ClientShare + 99) / 100 }
	return &clients{
		requests: share(cfg.MaxInFlight), waits: share(cfg.MaxWaiting), rate: rate.Limit(cfg.ClientRate),
		by: make(map[clientID]usage), sweepAt: fewClients,
	}
}

// begin counts a request in progress.
func (cs *clients) begin(id clientID) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	u := cs.by[id]
	if u.requests >= cs.requests {
		return errClientRequests
	}
	if cs.rate > 0 {
		if u.limiter == nil {
			u.limiter = rate.NewLimiter(cs.rate, int(cs.rate))
		}
		if !u.limiter.Allow() {
			return errClientRate
		}
	}
	u.requests++
	cs.set(id, u)
	return nil
}

// end is for each begin that returned nil.
func (cs *clients) end(id clientID) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	u := cs.by[id]
	u.requests--
	cs.set(id, u)
}

// wait counts a watch or a waiting read. Call done when it ends.
func (cs *clients) wait(id clientID) (done func(), err error) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	u := cs.by[id]
	if u.waits >= cs.waits {
		return nil, errClientWaits
	}
	u.waits++
	cs.set(id, u)
	return func() {
		cs.mu.Lock()
		defer cs.mu.Unlock()
		u := cs.by[id]
		u.waits--
		cs.set(id, u)
	}, nil
}

// set stores what a client uses. The caller holds mu.
func (cs *clients) set(id clientID, u usage) {
	if u.idle() {
		delete(cs.by, id)
		return
	}
	cs.by[id] = u
	if len(cs.by) < cs.sweepAt {
		return
	}
	for id, u := range cs.by {
		if u.idle() {
			delete(cs.by, id)
		}
	}
	cs.sweepAt = max(fewClients, 2*len(cs.by))
}

// idle reports whether the client does not differ from a new one, so that it can be forgotten.
func (u usage) idle() bool {
	return u.requests == 0 && u.waits == 0 && (u.limiter == nil || u.limiter.Tokens() >= float64(u.limiter.Burst()))
}
