//go:build !windows

package main

import (
	"context"

	"github.com/neogan74/konsul/internal/security/acl"
)

// ignoredTokens is for the log and GET /health of a node that serves requests without tokens in a
// cluster that has some.
const ignoredTokens = "the cluster has tokens, but this node serves every request without one: set acl.enabled to true " +
	"on this node, too, and restart it"

// emptyDNS is for the log and GET /health of a node whose DNS server may read no service.
const emptyDNS = "DNS finds no service, because no policy allows it to read one: allow services in the policy dns " +
	"(konsul acl policy set dns, docs/security.md), or turn DNS off with an empty dns.addr"

// warnings returns the warnings of GET /health.
func (n *node) warnings() []string {
	all := warnings(n.cfg)
	tokens, _ := n.store.FSM().ACL()
	if w := n.tokenWarning(tokens); w != "" {
		all = append(all, w)
	}
	return all
}

// tokenWarning describes a conflict between the cluster's tokens and this node's configuration; ""
// if there is none.
func (n *node) tokenWarning(tokens *acl.State) string {
	switch {
	case len(tokens.Tokens) == 0:
		return ""
	case !n.cfg.ACL.Enabled:
		return ignoredTokens
	case n.dns != nil && !tokens.ForDNS().AllowsAny(acl.Services, nil, acl.Read):
		return emptyDNS
	}
	return ""
}

// logTokenWarnings logs the warning of tokenWarning each time it appears, until ctx ends.
func (n *node) logTokenWarnings(ctx context.Context) {
	for last := ""; ctx.Err() == nil; {
		tokens, changed := n.store.FSM().ACL()
		w := n.tokenWarning(tokens)
		if w != "" && w != last {
			n.log.Warn(w)
		}
		last = w
		select {
		case <-changed:
		case <-ctx.Done():
		}
	}
}
