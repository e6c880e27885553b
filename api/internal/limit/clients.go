package limit

import (
	"net/netip"
	"sync"

	"golang.org/x/time/rate"

	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/internal/fair"
)

// Client is a network, or a token. Many tokens may come from one address, and one
// token from many.
type Client struct {
	network netip.Prefix
	token   string
}

// Address returns the client at host:port; see fair.Address.
func Address(remote string) Client { return Client{network: fair.Address(remote)} }

// Token returns the client that uses the token with an id.
func Token(id string) Client { return Client{token: id} }

// String returns the address or the network; "" for a token, and without an IP address.
func (c Client) String() string {
	switch {
	case !c.network.IsValid():
		return ""
	case c.network.IsSingleIP():
		return c.network.Addr().String()
	}
	return c.network.String()
}

// clients limits what one client uses at a time, and how often it asks. It remembers only clients
// that use something, or have asked within the last second.
type clients struct {
	requests, waits int
	rate            rate.Limit // requests a second; 0 = no limit

	mu    sync.Mutex
	by    map[Client]use
	clean int // the size of by at which idle clients are removed
}

type use struct {
	requests, waits int
	pace            *rate.Limiter // nil without a limit
}

const fewClients = 1024

func newClients(cfg Config) *clients {
	share := func(of int) int { return (of*cfg.ClientShare + 99) / 100 }
	return &clients{
		requests: share(cfg.MaxInFlight), waits: share(cfg.MaxWaiting), rate: rate.Limit(cfg.ClientRate),
		by: make(map[Client]use), clean: fewClients,
	}
}

var (
	errClientRequests = apierror.Overloaded("this client has too many requests in progress at the same time (http.client_share)")
	errClientWaits    = apierror.Overloaded("this client has too many watches and waiting reads (http.client_share)")
	errClientRate     = apierror.Overloaded("this client sends more requests a second than it may (http.client_rate)")
)

// begin counts a request in progress.
func (cs *clients) begin(id Client) error {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	u := cs.by[id]
	if u.requests >= cs.requests {
		return errClientRequests
	}
	if cs.rate > 0 {
		if u.pace == nil {
			u.pace = rate.NewLimiter(cs.rate, int(cs.rate))
		}
		if !u.pace.Allow() {
			return errClientRate
		}
	}
	u.requests++
	cs.set(id, u)
	return nil
}

// end is for each begin that returned nil.
func (cs *clients) end(id Client) {
	cs.mu.Lock()
	defer cs.mu.Unlock()
	u := cs.by[id]
	u.requests--
	cs.set(id, u)
}

// wait counts a watch or a waiting read. Call done when it ends.
func (cs *clients) wait(id Client) (done func(), err error) {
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
func (cs *clients) set(id Client, u use) {
	if u.idle() {
		delete(cs.by, id)
		return
	}
	cs.by[id] = u
	if len(cs.by) < cs.clean {
		return
	}
	for id, u := range cs.by {
		if u.idle() {
			delete(cs.by, id)
		}
	}
	cs.clean = max(fewClients, 2*len(cs.by))
}

// idle reports whether the client could be a new one.
func (u use) idle() bool {
	return u.requests == 0 && u.waits == 0 && (u.pace == nil || u.pace.Tokens() >= float64(u.pace.Burst()))
}
