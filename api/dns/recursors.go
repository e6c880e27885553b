package dns

import (
	"context"
	"errors"
	"strings"
	"time"

	wire "github.com/miekg/dns"
)

const (
	// maxForwarded bounds the queries at recursors, and so the file descriptors for them. It is
	// less than maxQueries, so that a recursor that does not answer does not stop the responses for
	// the domain.
	maxForwarded = 128
	// recursorTimeout bounds one question to one recursor.
	recursorTimeout = 2 * time.Second
)

var errBusy = errors.New("too many queries at the recursors")

// recursors answer queries for names outside the domain.
type recursors struct {
	ctx   context.Context
	addrs []string
	slots chan struct{}
}

func newRecursors(ctx context.Context, addrs []string) *recursors {
	return &recursors{ctx: ctx, addrs: addrs, slots: make(chan struct{}, maxForwarded)}
}

// resolve completes the response to a query of a client.
func (r *recursors) resolve(req, resp *wire.Msg, udp bool) {
	switch q := req.Question[0]; {
	case len(r.addrs) == 0 || !req.RecursionDesired:
		resp.Rcode = wire.RcodeRefused
		return
	case udp && q.Qtype == wire.TypeANY:
		resp.Truncated = true // prevents amplification through forged sender addresses
		return
	}
	opt := req.IsEdns0()
	got, err := r.ask(req.Question[0], req.CheckingDisabled, opt != nil && opt.Do(), udp)
	if err != nil {
		resp.Rcode = wire.RcodeServerFailure
		return
	}
	resp.Rcode = got.Rcode
	resp.Truncated = got.Truncated
	resp.AuthenticatedData = got.AuthenticatedData
	resp.Answer = got.Answer
	resp.Ns = got.Ns
	resp.Extra = withoutOPT(got.Extra)
}

// records returns the records of a name; none after an error.
func (r *recursors) records(name string, qtype uint16) []wire.RR {
	if len(r.addrs) == 0 {
		return nil
	}
	got, err := r.ask(wire.Question{Name: name, Qtype: qtype, Qclass: wire.ClassINET}, false, false, true)
	if err != nil {
		return nil
	}
	return got.Answer
}

// ask asks one recursor after the other until one has a response.
func (r *recursors) ask(q wire.Question, unchecked, do, udp bool) (*wire.Msg, error) {
	select {
	case r.slots <- struct{}{}:
		defer func() { <-r.slots }()
	default:
		return nil, errBusy
	}
	m := &wire.Msg{MsgHdr: wire.MsgHdr{Id: wire.Id(), RecursionDesired: true, CheckingDisabled: unchecked}, Question: []wire.Question{q}}
	m.SetEdns0(maxPacket, do)
	client := &wire.Client{Net: "tcp", Timeout: recursorTimeout}
	if udp {
		client.Net = "udp"
	}
	var errs []error
	for _, addr := range r.addrs {
		got, _, err := client.ExchangeContext(r.ctx, m, addr)
		switch {
		case err != nil:
			errs = append(errs, err)
		case len(got.Question) != 1 || !strings.EqualFold(got.Question[0].Name, q.Name):
			errs = append(errs, errors.New("a response to another question"))
		case got.Rcode == wire.RcodeServerFailure || got.Rcode == wire.RcodeRefused:
			errs = append(errs, errors.New(wire.RcodeToString[got.Rcode]))
		default:
			return got, nil
		}
	}
	return nil, errors.Join(errs...)
}

func withoutOPT(all []wire.RR) (rest []wire.RR) {
	for _, rr := range all {
		if rr.Header().Rrtype != wire.TypeOPT {
			rest = append(rest, rr)
		}
	}
	return rest
}
