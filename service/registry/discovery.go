package registry

import (
	"context"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Discovery reads the registry for a protocol without tokens, such as DNS. Its clients have the
// permissions of acl.State.ForDNS. It reads this node's state, so it needs no leader.
type Discovery struct {
	r   *Registry
	who *acl.Identity // see For; nil = the permissions of DNS
}

// Discovery returns the reads for clients without a token.
func (r *Registry) Discovery() Discovery { return Discovery{r: r} }

// For returns the reads for a DNS query of c. A host agent, whose token has write on a host, has
// the permissions of DNS and may use the recursors. Any other caller has only its own permissions.
// As for a stale read, this node's tokens decide, however old they are.
func (d Discovery) For(ctx context.Context, c *request.Caller) (_ Discovery, recurses bool, err error) {
	if err := d.r.backend.Readable(); err != nil || !d.r.backend.Config().ACL {
		return d, true, err
	}
	if err := request.Identify(ctx, d.r.backend, c, c.Origin().Secret()); err != nil {
		return d, false, err
	}
	recurses = c.Allows(permission.OnEach(acl.Write, acl.Hosts))
	if !recurses {
		d.who = c.Identity()
	}
	return d, recurses, nil
}

// Open returns a view at this node's newest index. It returns an error if this node does not
// have the cluster's state. The caller must close the view.
func (d Discovery) Open(ctx context.Context) (*View, error) {
	if err := d.r.backend.Readable(); err != nil {
		return nil, err
	}
	who := d.who
	if who == nil {
		who = request.DNSIdentity(d.r.backend)
	}
	return d.r.source.OpenNewest(ctx, fixedIdentity{who})
}

// fixedIdentity is the principal of a read that is too short to see a change of its policies.
type fixedIdentity struct{ who *acl.Identity }

func (f fixedIdentity) Identity() *acl.Identity { return f.who }
