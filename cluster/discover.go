package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// finder finds nodes by their API addresses and sends requests to them. Unlike a poller, it also
// reaches nodes that are not in this node's cluster.
type finder struct {
	*env
	http    *httpClient
	forming formingCaller
	started time.Time
}

func newFinder(e *env, forming formingCaller) *finder {
	client := &httpClient{network: e.cfg.Network, tls: e.cfg.ClientTLS, rt: e.cfg.HTTP}
	return &finder{env: e, http: client, forming: forming, started: time.Now()}
}

// formingCaller calls nodes that may not be in this node's cluster; *peer.Client implements it.
type formingCaller interface {
	CallForming(ctx context.Context, addr string, method uint16, body []byte) ([]byte, error)
	CallFormingOver(ctx context.Context, conn net.Conn, addr string, method uint16, body []byte) ([]byte, error)
}

// foundNode is one node found through an address.
type foundNode struct {
	endpoint
	status Status
	// needsTokens is set if its API has handed the connection over; see NodeProtocol.
	needsTokens bool
}

// discovery is the result of querying the join addresses.
type discovery struct {
	nodes []foundNode // distinct nodes, without this one
	// unreachable has the addresses that did not respond, although a node may be there.
	unreachable []string
}

// discover asks all addresses in parallel. A node with several addresses is listed once; this node
// recognises itself by its id.
func (f *finder) discover(ctx context.Context, addrs []string) discovery {
	return f.discoverWith(ctx, addrs, f.logUnreachable)
}

// discoverQuietly is discover without a warning for addresses that do not respond.
func (f *finder) discoverQuietly(ctx context.Context, addrs []string) discovery {
	return f.discoverWith(ctx, addrs, func(string, error) {})
}

func (f *finder) discoverWith(ctx context.Context, addrs []string, unreachable func(addr string, err error)) discovery {
	ctx, cancel := context.WithTimeout(ctx, f.time.probe)
	defer cancel()
	probes := make([]probed, len(addrs))
	var wg sync.WaitGroup
	for i, a := range addrs {
		wg.Go(func() { probes[i] = f.probe(ctx, a) })
	}
	wg.Wait()
	var v discovery
	ids := map[string]bool{keys.Fold(f.cfg.NodeID): true}
	for i, p := range probes {
		if p.err != nil && !errors.Is(ctx.Err(), context.Canceled) {
			unreachable(addrs[i], p.err)
		}
		// Behind NAT a node may not reach its own address.
		if p.err != nil && !f.advertises(addrs[i]) {
			v.unreachable = append(v.unreachable, addrs[i])
		}
		for _, s := range p.nodes {
			if !ids[keys.Fold(s.status.NodeID)] {
				ids[keys.Fold(s.status.NodeID)] = true
				v.nodes = append(v.nodes, s)
			}
		}
	}
	return v
}

// advertises reports whether addr is this node's API address.
func (f *finder) advertises(addr string) bool {
	own, _ := baseURL(f.cfg.APIAddr)
	base, err := baseURL(addr)
	return err == nil && base == own
}

// maxRecords bounds the IP addresses of one name that are asked.
const maxRecords = 256

// probed is the result of asking all IP addresses of one API address.
type probed struct {
	nodes []foundNode // the responses; this node may be among them
	err   error       // one of the failures, if a node may be there that did not respond
}

// probe asks every IP address of addr for its status, in parallel.
func (f *finder) probe(ctx context.Context, addr string) probed {
	base, err := baseURL(addr)
	if err != nil {
		return probed{err: err}
	}
	ips, err := f.http.resolve(ctx, base)
	if err != nil {
		return probed{err: err}
	}
	ips = ips[:min(len(ips), maxRecords)]
	found, errs := make([]*foundNode, len(ips)), make([]error, len(ips))
	var wg sync.WaitGroup
	for i, ip := range ips {
		wg.Go(func() { found[i], errs[i] = f.askStatus(ctx, endpoint{base, ip}) })
	}
	wg.Wait()
	var p probed
	for _, s := range found {
		if s != nil {
			p.nodes = append(p.nodes, *s)
		}
	}
	if mayHaveMoreNodes(base, ips, p.nodes) {
		p.err = cmp.Or(errs...)
	}
	return p
}

// mayHaveMoreNodes reports whether further nodes may be at the IP addresses of base besides the
// found ones. A node need not listen on all addresses of its machine, and a new cluster would wait
// for those for ever. So the IPv4 and IPv6 addresses count as the same nodes, and a name that a
// node advertises counts as that node.
func mayHaveMoreNodes(base string, ips []string, found []foundNode) bool {
	ids := map[string]bool{}
	for _, s := range found {
		if own, _ := baseURL(s.status.APIAddress); own == base {
			return false
		}
		ids[s.status.NodeID] = true
	}
	v6 := 0
	for _, ip := range ips {
		if strings.Contains(ip, ":") {
			v6++
		}
	}
	v4 := len(ips) - v6
	machines := max(v4, v6)
	return machines > len(ids)
}

func (f *finder) askStatus(ctx context.Context, e endpoint) (*foundNode, error) {
	s := &foundNode{endpoint: e}
	base := e.base
	conn, err := f.http.status(ctx, e, &s.status)
	if conn != nil {
		s.needsTokens = true
		err = exchange(ctx, f.over(conn), base, methodStatus, none{}, &s.status)
	}
	if errors.Is(err, peer.ErrSameNode) { // this node refuses calls to itself
		s.status.NodeID = f.cfg.NodeID
		s.status.APIAddress = f.cfg.APIAddr
		err = nil
	}
	if err != nil {
		return nil, err
	}
	if s.status.NodeID == "" {
		return nil, fmt.Errorf("%s does not respond as a konsul node", base)
	}
	return s, nil
}

// logUnreachable logs that no node responds at an address. It logs nothing during the first
// seconds, because other nodes may still be starting.
func (f *finder) logUnreachable(addr string, err error) {
	if time.Since(f.started) < f.time.unreachable/5 {
		return
	}
	text := "no konsul node responds at this address"
	if nonNodeResponded(err) {
		text = "this is not the API address of a konsul node; use the API address, not the Raft address"
	}
	if advice := explainTLS(err); advice != "" {
		text = "cannot connect to the node at this address: " + advice
	}
	f.notices.logEvery(f.time.unreachable, hclog.Warn, "probe "+addr, text, "address", addr, "error", err)
}

// over returns a function that sends one request over a connection that an API has upgraded.
func (f *finder) over(conn net.Conn) func(context.Context, string, uint16, []byte) ([]byte, error) {
	return func(ctx context.Context, addr string, method uint16, body []byte) ([]byte, error) {
		return f.forming.CallFormingOver(ctx, conn, addr, method, body)
	}
}

// askOutside sends a request to a node that may not be in this node's cluster. If nodes use TLS,
// the response comes from an authenticated node. The node's status can be forged, so it decides
// about TLS only in permissive mode. Without TLS the request goes to the node's API.
func (f *finder) askOutside(ctx context.Context, s foundNode, path string, method uint16, req, resp any) error {
	if !f.cfg.TLS || (f.cfg.Permissive && !s.status.TLS) {
		return f.http.post(ctx, s.endpoint, path, req, resp)
	}
	return exchange(ctx, f.forming.CallForming, s.status.Address, method, req, resp)
}
