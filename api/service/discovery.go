package service

import (
	"context"

	"github.com/neogan74/konsul/internal/security/acl"
)

// Discovery reads the registry for a protocol without tokens, such as DNS. Its clients have the
// permissions of acl.State.ForDNS. It reads this node's state, so it needs no leader.
type Discovery struct{ s *Service }

// Discovery returns the reads for clients without a token.
func (s *Service) Discovery() Discovery { return Discovery{s} }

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
	if !d.s.cfg.ACL {
		return everyone
	}
	tokens, _ := d.s.node.ACL()
	return tokens.ForDNS()
}
