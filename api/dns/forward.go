package dns

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/catalog"
	"github.com/neogan74/konsul/internal/fair"
)

// forwardTimeout bounds one query of a forwarder, with all of its attempts.
const forwardTimeout = 3 * time.Second

// NewResolver returns the function with which a server answers queries over HTTP; see
// catalog.Discovery.For for the permissions. udpSize is the size of the answer if the query has
// reached a forwarder over UDP, and otherwise 0. Addr, the sizes and Registerer of cfg are unused.
func NewResolver(cfg Config, discovery catalog.Discovery) func(ctx context.Context, c *service.Caller, query []byte, udpSize int) ([]byte, error) {
	shared := newRecursors(cfg.Recursors)
	pools := newPools()
	return func(ctx context.Context, c *service.Caller, packed []byte, udpSize int) ([]byte, error) {
		view, recurses, err := discovery.For(ctx, c)
		if err != nil {
			return nil, err
		}
		req := new(wire.Msg)
		if err := req.Unpack(packed); err != nil {
			return nil, apierror.BadRequest("the body is not a DNS query: %v", err)
		}
		h := newHandler(cfg, view, recursors{})
		caller := c.Owner()
		q := &query{Msg: req, udp: udpSize != 0, size: cmp.Or(udpSize, wire.MaxMsgSize), owner: caller}
		if recurses { // a host agent asks for all programs of its host
			h.recursors = shared
			q.owner = ownerOf(req, h.zone, caller.Member)
		}
		c.Ticket().Leave() // the query may wait, and counts for the pools of DNS instead
		resp := q.failure()
		pools.run(ctx, q, func() { resp = h.respond(q) })
		answer, err := resp.Pack()
		if err != nil {
			// A recursor has sent a record that cannot be encoded. After an HTTP error the agent
			// would consider this server as failed.
			return q.failure().Pack()
		}
		return answer, nil
	}
}

// Exchange sends a query to a server and returns its answer, as client.Client.ExchangeDNS does.
type Exchange func(ctx context.Context, query []byte, udpSize int) ([]byte, error)

// StartForwarder is Start for a host agent: exchange answers all queries, and an error is SERVFAIL.
// It uses only Addr, the sizes, Logger and Registerer of cfg.
func StartForwarder(cfg Config, exchange Exchange) (*Server, error) {
	return start(cfg, func(ctx context.Context) wire.Handler { return newFront(ctx, cfg, newForwarder(exchange, cfg.Logger)) })
}

// forwarder passes queries on to the servers.
type forwarder struct {
	exchange Exchange
	slots    *fair.Pool // each query at a server takes a connection
	// zone is the domain of the servers. It is the default one until an answer shows another.
	zone atomic.Pointer[string]
	log  hclog.Logger
}

func newForwarder(exchange Exchange, log hclog.Logger) *forwarder {
	f := &forwarder{exchange: exchange, slots: fair.NewPool(maxForwarded), log: log}
	f.zone.Store(new("consul."))
	return f
}

func (f *forwarder) domain() string { return *f.zone.Load() }

func (f *forwarder) respond(q *query) *wire.Msg {
	ctx, cancel := context.WithTimeout(q.ctx, forwardTimeout)
	defer cancel()
	resp, err := f.ask(ctx, q)
	// A query that has lost its slot waits for another, so a burst for one service is only delayed.
	for errors.Is(err, fair.ErrShare) {
		resp, err = f.ask(ctx, q)
	}
	if err != nil {
		f.log.Debug("forwarding a query", "error", err)
		return q.failure()
	}
	resp.Truncate(q.size) // it also turns on the compression that the answer needs to fit
	return resp
}

// ask waits for a slot and asks the servers. It returns fair.ErrShare if a smaller owner has taken
// the slot meanwhile.
func (f *forwarder) ask(ctx context.Context, q *query) (*wire.Msg, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	slot := &fair.Claim{Owner: q.owner, Revoke: func() { cancel(fair.ErrShare) }}
	if err := f.slots.Wait(ctx, slot); err != nil {
		return nil, context.Cause(ctx)
	}
	defer f.slots.Release(slot)
	udpSize := 0
	if q.udp {
		udpSize = q.size
	}
	resp, err := f.send(ctx, q.Msg, udpSize)
	if err != nil {
		return nil, cmp.Or(context.Cause(ctx), err)
	}
	if resp.Authoritative && len(q.Question) == 1 {
		f.learnZone(ctx, q.Question[0].Name)
	}
	return resp, nil
}

// learnZone finds the domain from a name in it, unless it is known. An agent has no option for the
// domain, but ownerOf needs it. It is the shortest suffix of the name for which the servers are the
// authority.
func (f *forwarder) learnZone(ctx context.Context, name string) {
	if inZone(f.domain(), name) {
		return
	}
	for _, start := range slices.Backward(wire.Split(name)) {
		suffix := name[start:]
		req := new(wire.Msg).SetQuestion(suffix, wire.TypeSOA)
		req.RecursionDesired = false
		resp, err := f.send(ctx, req, 0)
		if err != nil || resp.Rcode == wire.RcodeServerFailure {
			return // the next query tries again
		}
		if resp.Authoritative {
			f.zone.Store(&suffix)
			return
		}
	}
}

func (f *forwarder) send(ctx context.Context, req *wire.Msg, udpSize int) (*wire.Msg, error) {
	packed, err := req.Pack()
	if err != nil {
		return nil, err
	}
	answer, err := f.exchange(ctx, packed, udpSize)
	if err != nil {
		return nil, err
	}
	resp := new(wire.Msg)
	return resp, resp.Unpack(answer)
}
