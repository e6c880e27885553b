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
)

// former asks nodes that may not be in this node's cluster; *peer.Client implements it.
type former interface {
	CallForming(ctx context.Context, addr string, method uint16, body []byte) ([]byte, error)
	CallFormingOver(ctx context.Context, conn net.Conn, addr string, method uint16, body []byte) ([]byte, error)
}

// foundNode is one node found through an address.
type foundNode struct {
	base   string
	status Status
}

// discovery is what was found at the join addresses.
type discovery struct {
	nodes []foundNode // distinct nodes, without this one
	// silent has the addresses that did not answer.
	silent []string
	self   bool // one of the addresses is this node's own
}

// discover asks all addresses in parallel. A node with several addresses is listed once; this node
// recognises itself by its id.
func (m *Manager) discover(ctx context.Context, addrs []string) discovery {
	return m.discoverWith(ctx, addrs, m.logSilent)
}

// discoverQuietly is discover without a warning for addresses that do not answer.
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
	ids := map[string]bool{m.cfg.NodeID: true}
	for i, s := range found {
		switch {
		case s == nil:
			v.silent = append(v.silent, addrs[i])
		case s.status.NodeID == m.cfg.NodeID:
			v.self = true
		case !ids[s.status.NodeID]:
			ids[s.status.NodeID] = true
			v.nodes = append(v.nodes, *s)
		}
	}
	return v
}

// probe asks one address for its status; nil if no node answers.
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
	if errors.Is(err, peer.ErrSameNode) { // it refuses its own calls
		s.status.NodeID, err = m.cfg.NodeID, nil
	}
	if err != nil {
		return nil, err
	}
	if s.status.NodeID == "" {
		return nil, fmt.Errorf("%s does not answer as a konsul node", base)
	}
	if s.status.NodeID != m.cfg.NodeID && s.status.NewestFormat < logformat.First {
		return nil, logformat.TooOld("the node at " + base)
	}
	return s, nil
}

// logSilent logs that no node answers at an address. It does not during the first seconds, because other
// nodes may still be starting.
func (m *Manager) logSilent(addr string, err error) {
	if time.Since(m.made) < m.time.silent/5 {
		return
	}
	text := "no konsul node answers at this address"
	if answered(err) {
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

// over returns the function for one request over a connection that an API has handed over.
func (m *Manager) over(conn net.Conn) func(context.Context, string, uint16, []byte) ([]byte, error) {
	return func(ctx context.Context, addr string, method uint16, body []byte) ([]byte, error) {
		return m.former.CallFormingOver(ctx, conn, addr, method, body)
	}
}

// askOutside sends a request to a node that may not be in this node's cluster. Where nodes have TLS, the
// answer comes from one that has proved itself. Whether a node has it is taken from its status, which
// anybody could forge, in permissive mode only. Without TLS the request goes to the node's API.
func (m *Manager) askOutside(ctx context.Context, s foundNode, path string, method uint16, req, resp any) error {
	if !m.cfg.TLS || m.cfg.Permissive && !s.status.TLS {
		return m.http.post(ctx, s.base, path, req, resp)
	}
	return exchange(ctx, m.former.CallForming, s.status.Address, method, req, resp)
}
