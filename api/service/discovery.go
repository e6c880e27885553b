package service

import (
	"context"

	"github.com/neogan74/konsul/internal/security/acl"
)

// Discovery reads the registry for a protocol without tokens, such as DNS. Its clients have the
// permissions of acl.State.ForDNS. It reads this node's state, so it needs no leader.
type Discovery struct {
	s   *Service
	who *acl.Identity // see For; nil = the permissions of DNS
}

// Discovery returns the reads for clients without a token.
func (s *Service) Discovery() Discovery { return Discovery{s: s} }

// For returns the reads for a DNS query of c. A host agent, whose token has write on a host, has
// the permissions of DNS and may use the recursors. Any other caller has only its own permissions.
// As for a stale read, this node's tokens decide, however old they are.
func (d Discovery) For(ctx context.Context, c *Caller) (_ Discovery, recurses bool, err error) {
	if err := d.s.node.Readable(); err != nil || !d.s.cfg.ACL {
		return d, true, err
	}
	if err := c.identify(ctx, c.origin.Secret()); err != nil {
		return d, false, err
	}
	recurses = c.Allows(OnEach(acl.Write, acl.Hosts))
	if !recurses {
		d.who = c.who
	}
	return d, recurses, nil
}

// Open returns the catalog at this node's newest index. It returns an error if this node does not
// have the cluster's state. The caller must close the catalog.
func (d Discovery) Open(ctx context.Context) (*Catalog, error) {
	if err := d.s.node.Readable(); err != nil {
		return nil, err
	}
	v, err := d.s.node.Newest()
	if err != nil {
		return nil, err
	}
	return d.s.Registry.catalog(ctx, &access{who: d.identity()}, v, ReadOptions{}, "")
}

func (d Discovery) identity() *acl.Identity {
	if d.who != nil {
		return d.who
	}
	if !d.s.cfg.ACL {
		return everyone
	}
	tokens, _ := d.s.node.ACL()
	return tokens.ForDNS()
}
