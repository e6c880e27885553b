package request

import (
	"errors"
	"time"

	"github.com/neogan74/konsul/internal/security/acl"
)

// findIdentity returns the identity of a secret. If the secret is empty, it uses the request's
// sign-in. A request whose sign-in has ended counts as one without a token.
func (b *Backend) findIdentity(tokens *acl.State, c *Caller, secret string) (*acl.Identity, acl.SignIn, error) {
	now := b.node.ClusterTime()
	if secret == "" && c.origin.SignIn() != "" {
		who, signIn, err := tokens.OpenSignIn(c.origin.SignIn(), &b.signInKeys, now, time.Now())
		if !errors.Is(err, acl.ErrSignInEnded) {
			return who, signIn, err
		}
	}
	who, err := tokens.Authenticate(secret, now)
	return who, 0, err
}

// OpenSignIn is acl.State.OpenSignIn for the request's sign-in. It never waits, so it may use old
// tokens, and must not decide about a permission.
func OpenSignIn(b *Backend, c *Caller) (*acl.Identity, acl.SignIn, error) {
	return b.node.StaleACL().OpenSignIn(c.origin.SignIn(), &b.signInKeys, b.node.ClusterTime(), time.Now())
}

// AcceptSignIns makes this node accept the sign-ins with a secret until it restarts, even if the
// token has no sign-in key.
func AcceptSignIns(b *Backend, secret string) { b.signInKeys.Add(b.node.StaleACL(), secret) }

// SignInOf returns the sign-in from which the caller's identity comes; 0 = none.
func SignInOf(c *Caller) acl.SignIn { return c.signIn }
