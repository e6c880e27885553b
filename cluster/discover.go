package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/keys"
)

// formingCaller calls nodes that may not be in this node's cluster; *peer.Client implements it.
type formingCaller interface {
	CallForming(ctx context.Context, addr string, method uint16, body []byte) ([]byte, error)
	CallFormingOver(ctx context.Context, conn net.Conn, addr string, method uint16, body []byte) ([]byte, error)
}

// foundNode is one node found through an address.
type foundNode struct {
	base   string
	status Status
}

// discovery is the result of querying the join addresses.
type discovery struct {
	nodes []foundNode // distinct nodes, without this one
	// silent has the addresses that did not respond.
	silent []string
	self   bool // set if one of the addresses is this node's own
}

// discover asks all addresses in parallel. A node with several addresses is listed once; this node
// recognises itself by its id.
func (m *Manager) discover(ctx context.Context, addrs []string) discovery {
	return m.discoverWith(ctx, addrs, m.logSilent)
}

// discoverQuietly is discover without a warning for addresses that do not respond.
func (m *Manager) discoverQuietly(ctx context.Context, addrs []string) discovery {
	return m.discoverWith(ctx, addrs, func(string, error) {})
}

func (m *Manager) discoverWith(ctx context.Context, addrs []string, silent func(addr string, err error)) discovery {
	ctx, cancel := context.WithTimeout(ctx, m.time.probe)
	defer cancel()
	found := make([]*foundNode, len(addrs))
	var wg sync.WaitGroup
	for i, a := range addrs {
		wg.Go(func() { found[i] = m.probe(ctx, a, silent) })
	}
	wg.Wait()
	var v discovery
	ids := map[string]bool{keys.Fold(m.cfg.NodeID): true}
	for i, s := range found {
		switch {
		case s == nil:
			v.silent = append(v.silent, addrs[i])
		case s.status.NodeID == m.cfg.NodeID:
			v.self = true
		case !ids[keys.Fold(s.status.NodeID)]:
			ids[keys.Fold(s.status.NodeID)] = true
			v.nodes = append(v.nodes, *s)
		}
	}
	return v
}

// probe asks one address for its status; nil if no node responds.
func (m *Manager) probe(ctx context.Context, addr string, silent func(addr string, err error)) *foundNode {
	s, err := m.askStatus(ctx, addr)
	if err != nil {
		if ctx.Err() == nil || errors.Is(ctx.Err(), context.DeadlineExceeded) {
			silent(addr, err)
		}
		return nil
	}
	return s
}

func (m *Manager) askStatus(ctx context.Context, addr string) (*foundNode, error) {
	base, err := baseURL(addr)
	if err != nil {
		return nil, err
	}
	s := &foundNode{base: base}
	conn, err := m.http.status(ctx, base, &s.status)
	if conn != nil {
		err = exchange(ctx, m.over(conn), base, methodStatus, none{}, &s.status)
	}
	if errors.Is(err, peer.ErrSameNode) { // this node refuses calls to itself
		s.status.NodeID, err = m.cfg.NodeID, nil
	}
	if err != nil {
		return nil, err
	}
	if s.status.NodeID == "" {
		return nil, fmt.Errorf("%s does not respond as a konsul node", base)
	}
	if s.status.NodeID != m.cfg.NodeID && s.status.NewestFormat < logformat.First {
		return nil, logformat.TooOld("the node at " + base)
	}
	return s, nil
}

// logSilent logs that no node responds at an address. It logs nothing during the first seconds,
// because other nodes may still be starting.
func (m *Manager) logSilent(addr string, err error) {
	if time.Since(m.made) < m.time.silent/5 {
		return
	}
	text := "no konsul node responds at this address"
	if nonNodeResponded(err) {
		text = "this is not the API address of a konsul node; use the API address, not the Raft address"
	}
	if errors.Is(err, logformat.ErrTooOld) {
		text = "this node cannot share a cluster with the node at this address"
	}
	if advice := explainTLS(err); advice != "" {
		text = "cannot connect to the node at this address: " + advice
	}
	m.notices.logEvery(m.time.silent, hclog.Warn, "probe "+addr, text, "address", addr, "error", err)
}

// over returns a function that sends one request over a connection that an API has upgraded.
func (m *Manager) over(conn net.Conn) func(context.Context, string, uint16, []byte) ([]byte, error) {
	return func(ctx context.Context, addr string, method uint16, body []byte) ([]byte, error) {
		return m.forming.CallFormingOver(ctx, conn, addr, method, body)
	}
}

// askOutside sends a request to a node that may not be in this node's cluster. If nodes use TLS,
// the response comes from an authenticated node. The node's status can be forged, so it decides
// about TLS only in permissive mode. Without TLS the request goes to the node's API.
func (m *Manager) askOutside(ctx context.Context, s foundNode, path string, method uint16, req, resp any) error {
	if !m.cfg.TLS || m.cfg.Permissive && !s.status.TLS {
		return m.http.post(ctx, s.base, path, req, resp)
	}
	return exchange(ctx, m.forming.CallForming, s.status.Address, method, req, resp)
}
