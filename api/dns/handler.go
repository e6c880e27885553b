package dns

import (
	"context"
	"net"
	"net/netip"
	"time"

	wire "github.com/miekg/dns"

	"github.com/neogan74/konsul/api/service/catalog"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// maxPacket is the largest packet that the server receives over UDP, in bytes. It fits every usual
// network without fragments.
const maxPacket = 1232

// handler answers queries from this node's state.
type handler struct {
	cfg       Config
	zone      string          // the domain, as in messages
	ctx       context.Context // of the server, or of a request over HTTP
	discovery catalog.Discovery
	worst     record.Status // of an instance in a response
	recursors *recursors
}

func newHandler(ctx context.Context, cfg Config, discovery catalog.Discovery, outside *recursors) *handler {
	worst := record.Status_WARNING
	if cfg.OnlyPassing {
		worst = record.Status_PASSING
	}
	return &handler{cfg: cfg, zone: wire.CanonicalName(cfg.Domain), ctx: ctx, discovery: discovery, worst: worst, recursors: outside}
}

// NewHandler returns the handler that Start serves. Its background work ends with ctx.
func NewHandler(ctx context.Context, cfg Config, discovery catalog.Discovery) wire.Handler {
	return newFront(cfg, newHandler(ctx, cfg, discovery, newRecursors(ctx, cfg.Recursors)).respond)
}

// front bounds and measures the queries of UDP and TCP, for a server or a forwarder.
type front struct {
	cfg     Config
	respond func(req *wire.Msg, udp bool, size int) *wire.Msg
	metrics *metrics
	slots   chan struct{} // one for each query over UDP
}

func newFront(cfg Config, respond func(req *wire.Msg, udp bool, size int) *wire.Msg) *front {
	return &front{cfg: cfg, respond: respond, metrics: newMetrics(cfg.Registerer), slots: make(chan struct{}, maxQueries)}
}

// ServeDNS implements wire.Handler.
func (h *front) ServeDNS(w wire.ResponseWriter, req *wire.Msg) {
	begin := time.Now()
	from, udp := w.RemoteAddr().(*net.UDPAddr)
	size := wire.MaxMsgSize
	if udp {
		size = h.packetSize(req.IsEdns0(), from.AddrPort().Addr())
		select {
		case h.slots <- struct{}{}:
			defer func() { <-h.slots }()
		default:
			h.metrics.dropped.Inc()
			return
		}
	}
	resp := h.respond(req, udp, size)
	_ = w.WriteMsg(resp) // a response that does not arrive is asked for again
	h.metrics.observe(resp, time.Since(begin))
}

// respond returns the response to a query, of at most size bytes.
func (h *handler) respond(req *wire.Msg, udp bool, size int) *wire.Msg {
	if len(req.Question) != 1 {
		return new(wire.Msg).SetRcodeFormatError(req)
	}
	resp := new(wire.Msg).SetReply(req)
	resp.RecursionAvailable = len(h.recursors.addrs) > 0
	q := resp.Question[0]
	opt := req.IsEdns0()
	switch {
	case req.Opcode != wire.OpcodeQuery:
		resp.Rcode = wire.RcodeNotImplemented
	case opt != nil && opt.Version() != 0:
		resp.Rcode = wire.RcodeBadVers
	case !wire.IsSubDomain(h.zone, q.Name):
		h.recursors.resolve(req, resp, udp)
	case q.Qclass != wire.ClassINET && q.Qclass != wire.ClassANY:
		resp.Rcode = wire.RcodeRefused
	default:
		h.resolve(resp, udp, size)
	}
	if opt != nil {
		resp.SetEdns0(maxPacket, opt.Do())
	}
	resp.Truncate(size)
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
func (h *handler) resolve(resp *wire.Msg, udp bool, size int) {
	all, err := h.discovery.Open(h.ctx)
	if err != nil {
		h.cfg.Logger.Debug("reading the catalog", "error", err)
		resp.Rcode = wire.RcodeServerFailure
		return
	}
	defer all.Close()
	r := &response{Msg: resp, h: h, q: resp.Question[0], catalog: all, udp: udp, maxRecords: size / minRecord}
	r.Authoritative = true
	if !r.find() {
		r.Rcode = wire.RcodeNameError
	}
	if len(r.Answer) == 0 {
		r.Ns = []wire.RR{r.soa()}
	}
}
