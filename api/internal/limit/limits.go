// Package limit bounds the requests that a node serves at the same time, for all clients together
// and for each one.
package limit

import (
	"sync/atomic"

	"github.com/neogan74/konsul/api/service/apierror"
)

// Config has the limits; see api.Config.
type Config struct{ MaxInFlight, MaxWaiting, ClientShare, ClientRate int }

// Limits counts the requests in progress and those that wait. It is safe for concurrent use.
type Limits struct {
	maxInFlight, maxWaiting int64
	inFlight, waiting       atomic.Int64
	clients                 *clients
}

// New returns limits without requests.
func New(cfg Config) *Limits {
	return &Limits{maxInFlight: int64(cfg.MaxInFlight), maxWaiting: int64(cfg.MaxWaiting), clients: newClients(cfg)}
}

var (
	errTooManyRequests = apierror.Overloaded("too many requests at the same time")
	errTooManyWaiting  = apierror.Overloaded("too many watches and waiting reads")
)

// InFlight returns the number of requests in progress.
func (l *Limits) InFlight() int64 { return l.inFlight.Load() }

// Waiting returns the number of watches and blocking reads that wait.
func (l *Limits) Waiting() int64 { return l.waiting.Load() }

// Counted says for which limits a request in progress counts.
type Counted struct {
	inFlight       bool
	address, token Client // zero = it does not count for one
}

// InFlight reports whether the request counts as in progress.
func (r *Counted) InFlight() bool { return r.inFlight }

// Begin counts a request in progress, also for its client's address. Call End also after an error.
func (l *Limits) Begin(r *Counted, address Client) error {
	r.inFlight = true
	if l.inFlight.Add(1) > l.maxInFlight {
		return errTooManyRequests
	}
	return l.beginFor(&r.address, address)
}

// BeginForToken counts a request that is in progress for its token, too.
func (l *Limits) BeginForToken(r *Counted, token Client) error {
	if !r.inFlight {
		return nil
	}
	return l.beginFor(&r.token, token)
}

// beginFor counts the request for a client, if there is one, and notes it in client.
func (l *Limits) beginFor(client *Client, id Client) error {
	if id == (Client{}) {
		return nil
	}
	if err := l.clients.begin(id); err != nil {
		return err
	}
	*client = id
	return nil
}

// End undoes Begin and BeginForToken. It does nothing for a request that does not count.
func (l *Limits) End(r *Counted) {
	if !r.inFlight {
		return
	}
	l.inFlight.Add(-1)
	for _, id := range [...]Client{r.address, r.token} {
		if id != (Client{}) {
			l.clients.end(id)
		}
	}
	*r = Counted{}
}

// Wait counts a watch or a waiting read, also for its address and, if it has one, for its token.
// Call done when it ends.
func (l *Limits) Wait(address, token Client) (done func(), err error) {
	if l.waiting.Add(1) > l.maxWaiting {
		l.waiting.Add(-1)
		return nil, errTooManyWaiting
	}
	done = func() { l.waiting.Add(-1) }
	for _, id := range [...]Client{address, token} {
		if id == (Client{}) {
			continue
		}
		one, err := l.clients.wait(id)
		if err != nil {
			done()
			return nil, err
		}
		others := done
		done = func() { one(); others() }
	}
	return done, nil
}
