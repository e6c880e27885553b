package dns

import (
	"cmp"
	"context"
	"time"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/api/service"
	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/api/service/catalog"
)

// forwardTimeout bounds one query of a forwarder, with all of its attempts.
const forwardTimeout = 3 * time.Second

// NewResolver returns the function with which a server answers queries over HTTP; see
// catalog.Discovery.For for the permissions. udpSize is the size of the answer if the query has
// reached a forwarder over UDP, and otherwise 0. Addr, the sizes and Registerer of cfg are unused.
func NewResolver(cfg Config, discovery catalog.Discovery) func(ctx context.Context, c *service.Caller, query []byte, udpSize int) ([]byte, error) {
	shared := newRecursors(context.Background(), cfg.Recursors)
	return func(ctx context.Context, c *service.Caller, query []byte, udpSize int) ([]byte, error) {
		view, recurses, err := discovery.For(ctx, c)
		if err != nil {
			return nil, err
		}
		req := new(wire.Msg)
		if err := req.Unpack(query); err != nil {
			return nil, apierror.BadRequest("the body is not a DNS query: %v", err)
		}
		outside := &recursors{ctx: ctx, slots: shared.slots}
		if recurses {
			outside.addrs = shared.addrs
		}
		return newHandler(ctx, cfg, view, outside).respond(req, udpSize != 0, cmp.Or(udpSize, wire.MaxMsgSize)).Pack()
	}
}

// Exchange sends a query to a server and returns its answer, as client.Client.ExchangeDNS does.
type Exchange func(ctx context.Context, query []byte, udpSize int) ([]byte, error)

// StartForwarder is Start for a host agent: exchange answers all queries, and an error is SERVFAIL.
// It uses only Addr, the sizes, Logger and Registerer of cfg.
func StartForwarder(cfg Config, exchange Exchange) (*Server, error) {
	return start(cfg, func(ctx context.Context) wire.Handler {
		f := &forwarder{ctx: ctx, exchange: exchange, slots: make(chan struct{}, maxForwarded)}
		return newFront(cfg, func(req *wire.Msg, udp bool, size int) *wire.Msg {
			resp, err := f.ask(req, udp, size)
			if err != nil {
				cfg.Logger.Debug("forwarding a query", "error", err)
				return new(wire.Msg).SetRcode(req, wire.RcodeServerFailure)
			}
			return resp
		})
	})
}

// forwarder passes queries on to the servers.
type forwarder struct {
	ctx      context.Context
	exchange Exchange
	slots    chan struct{} // each query at a server takes a connection
}

func (f *forwarder) ask(req *wire.Msg, udp bool, size int) (*wire.Msg, error) {
	ctx, cancel := context.WithTimeout(f.ctx, forwardTimeout)
	defer cancel()
	select {
	case f.slots <- struct{}{}:
		defer func() { <-f.slots }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	query, err := req.Pack()
	if err != nil {
		return nil, err
	}
	udpSize := 0
	if udp {
		udpSize = size
	}
	answer, err := f.exchange(ctx, query, udpSize)
	if err != nil {
		return nil, err
	}
	resp := new(wire.Msg)
	if err := resp.Unpack(answer); err != nil {
		return nil, err
	}
	resp.Truncate(size) // it also turns on the compression that the answer needs to fit
	return resp, nil
}
