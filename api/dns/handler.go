package dns

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"time"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service/registry"
)

// maxPacket is the largest packet that the server receives over UDP, in bytes. It fits every usual
// network without fragments.
const maxPacket = 1232

// handler answers queries for the domain with lookUp, and all others with recursors.
type handler struct {
	cfg       Config
	zone      string // the domain, as in messages
	discovery registry.Discovery
	worst     record.Status // of an instance in a response
	recursors recursors
	// lookUp answers a question for a name in the domain. If the answer ends with an alias whose
	// addresses only a recursor has, it returns that name.
	lookUp func(req *query, q wire.Question, resp *wire.Msg) (outside string)
}

func newHandler(cfg Config, discovery registry.Discovery, outside recursors) *handler {
	worst := record.Status_WARNING
	if cfg.OnlyPassing {
		worst = record.Status_PASSING
	}
	h := &handler{
		cfg:       cfg,
		zone:      wire.CanonicalName(cfg.Domain),
		discovery: discovery,
		worst:     worst,
		recursors: outside,
	}
	h.lookUp = h.readRegistry
	return h
}

// NewHandler returns the handler that Start serves. Its background work ends with ctx.
func NewHandler(ctx context.Context, cfg Config, discovery registry.Discovery) wire.Handler {
	return newFront(ctx, cfg, newHandler(cfg, discovery, newRecursors(cfg.Recursors)))
}

// responder is a handler or a forwarder.
type responder interface {
	// domain returns the domain with its final dot, such as "consul.".
	domain() string
	// respond returns the response to a query, of at most its size.
	respond(*query) *wire.Msg
}

// front bounds and measures the queries of UDP and TCP, for a server or a forwarder.
type front struct {
	responder
	ctx     context.Context
	cfg     Config
	metrics *metrics
	pools   pools
}

func newFront(ctx context.Context, cfg Config, r responder) *front {
	return &front{responder: r, ctx: ctx, cfg: cfg, metrics: newMetrics(cfg.Registerer), pools: newPools()}
}

// ServeDNS implements wire.Handler.
func (h *front) ServeDNS(w wire.ResponseWriter, req *wire.Msg) {
	begin := time.Now()
	client := fair.Address(w.RemoteAddr().String())
	q := &query{Msg: req, size: wire.MaxMsgSize, tenant: tenantOf(req, h.domain(), client)}
	if from, ok := w.RemoteAddr().(*net.UDPAddr); ok {
		q.udp = true
		q.size = h.packetSize(req.IsEdns0(), from.AddrPort().Addr())
	}
	admitted := h.pools.run(h.ctx, q, func() {
		resp := h.respond(q)
		_ = w.WriteMsg(resp) // a response that does not arrive is asked for again
		h.metrics.observe(resp, time.Since(begin))
	})
	if admitted {
		return
	}
	h.metrics.dropped.Inc()
	if !q.udp { // the client would not ask again
		_ = w.WriteMsg(q.failure())
	}
}

func (h *handler) domain() string { return h.zone }

func (h *handler) respond(req *query) *wire.Msg {
	defer req.releaseWorker()
	if len(req.Question) != 1 {
		return new(wire.Msg).SetRcodeFormatError(req.Msg)
	}
	resp := new(wire.Msg).SetReply(req.Msg)
	resp.RecursionAvailable = len(h.recursors.addrs) > 0
	q := resp.Question[0]
	opt := req.IsEdns0()
	switch {
	case req.Opcode != wire.OpcodeQuery:
		resp.Rcode = wire.RcodeNotImplemented
	case opt != nil && opt.Version() != 0:
		resp.Rcode = wire.RcodeBadVers
	case !wire.IsSubDomain(h.zone, q.Name):
		h.recursors.resolve(req, resp)
		h.replaceZoneRecords(req, resp)
	case q.Qclass != wire.ClassINET && q.Qclass != wire.ClassANY:
		resp.Rcode = wire.RcodeRefused
	default:
		h.resolve(req, resp)
	}
	if opt != nil {
		resp.SetEdns0(maxPacket, opt.Do())
	}
	resp.Truncate(req.size)
	return resp
}

// sharedAddresses (RFC 6598) are not routed on the internet. Overlay networks use them.
var sharedAddresses = netip.MustParsePrefix("100.64.0.0/10")

// packetSize returns the size that the client announces, up to the maximum for its address. The
// address may be forged: a large response to a public one would amplify an attack on any host.
func (h *front) packetSize(opt *wire.OPT, client netip.Addr) int {
	if opt == nil {
		return wire.MinMsgSize
	}
	limit := h.cfg.MaxUDPSize
	if ip := client.Unmap(); ip.IsGlobalUnicast() && !ip.IsPrivate() && !sharedAddresses.Contains(ip) {
		limit = min(limit, h.cfg.MaxPublicUDPSize)
	}
	return max(min(int(opt.UDPSize()), limit), wire.MinMsgSize)
}

// resolve answers a query for a name in the domain.
func (h *handler) resolve(req *query, resp *wire.Msg) {
	q := req.Question[0]
	outside := h.lookUp(req, q, resp)
	if outside == "" {
		return
	}
	rest := &wire.Msg{Answer: h.recursors.records(req, outside, q.Qtype)}
	h.replaceZoneRecords(req, rest)
	resp.Answer = append(resp.Answer, rest.Answer...)
}

// readRegistry is the lookUp of a server.
func (h *handler) readRegistry(req *query, q wire.Question, resp *wire.Msg) (outside string) {
	all, err := h.discovery.Open(req.ctx)
	if err != nil {
		h.cfg.logger().Debug("reading the catalog", "error", err)
		resp.Rcode = wire.RcodeServerFailure
		return ""
	}
	defer all.Close()
	r := &response{Msg: resp, h: h, q: q, view: all, query: req, maxRecords: req.size / minRecord}
	exists := r.find()
	if r.err != nil {
		r.Rcode = wire.RcodeServerFailure
		r.Answer = nil
		r.Extra = nil
		return ""
	}
	r.Authoritative = true
	if !exists {
		r.Rcode = wire.RcodeNameError
	}
	if len(r.Answer) == 0 {
		r.Ns = []wire.RR{r.soa()}
	}
	return r.outside
}

// replaceZoneRecords is for the response of a recursor. It replaces the records for names in the
// domain with those of the registry. Otherwise the target of one service's alias could put a false
// address for another service into the caches of clients.
func (h *handler) replaceZoneRecords(req *query, got *wire.Msg) {
	inDomain := func(rr wire.RR) bool { return wire.IsSubDomain(h.zone, rr.Header().Name) }
	got.Ns = slices.DeleteFunc(got.Ns, inDomain)
	got.Extra = slices.DeleteFunc(got.Extra, inDomain)
	first := slices.IndexFunc(got.Answer, inDomain)
	if first < 0 {
		return
	}
	q := req.Question[0]
	q.Name = got.Answer[first].Header().Name
	own := new(wire.Msg)
	h.lookUp(req, q, own)
	got.Answer = slices.Insert(slices.DeleteFunc(got.Answer, inDomain), first, own.Answer...)
}
