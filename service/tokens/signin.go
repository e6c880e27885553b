package tokens

import (
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/request"
)

const (
	// maxSignInSecret keeps a sealed sign-in within the size of a cookie, in bytes.
	maxSignInSecret = 1024
	// signOutTimeout is enough for an election. The browser keeps its cookie during this time.
	signOutTimeout = 5 * time.Second
)

// SignIn makes the token with a secret the caller's, and returns a sealed sign-in that every node
// accepts as request.Origin.SignIn. Anyone may call it. It needs no leader if this node has the
// token. With a leader, it also ends the sign-in that the request has. Errors: unauthenticated.
func (t *Tokens) SignIn(ctx context.Context, c *request.Caller, secret string) (sealed string, err error) {
	if secret == "" || len(secret) > maxSignInSecret {
		return "", apierror.BadRequest("enter the secret of a token, which must have 1 to %d bytes", maxSignInSecret)
	}
	if err := t.identify(ctx, c, secret); err != nil {
		return "", err
	}
	old, signIn, err := request.OpenSignIn(t.backend, c)
	if err == nil && t.backend.Leader().Known {
		_ = t.endSignIn(ctx, c, old, signIn) // an outage must not prevent the new sign-in
	}
	return c.Token().SealSignIn(secret, time.Now()), nil
}

// SignedIn reports whether the request has a sign-in that has not ended. Its token may be unknown.
func (t *Tokens) SignedIn(c *request.Caller) bool {
	_, _, err := request.OpenSignIn(t.backend, c)
	return !errors.Is(err, acl.ErrSignInEnded)
}

// SignOut ends the sign-in of the request on all nodes, and with it the downloads. Anyone may call
// it. It succeeds if there is no valid sign-in. After an error the sign-in may still be valid.
func (t *Tokens) SignOut(ctx context.Context, c *request.Caller) error {
	err := t.identify(ctx, c, "")
	if err == nil && request.SignInOf(c) != 0 {
		err = t.endSignIn(ctx, c, c.Identity(), request.SignInOf(c))
	}
	if errors.Is(err, apierror.ErrUnknownToken) {
		return nil
	}
	return err
}

// identify is request.Identify for a route that needs no token.
func (t *Tokens) identify(ctx context.Context, c *request.Caller, secret string) error {
	if request.Authenticate(t.backend, c, secret) == nil {
		return nil
	}
	if err := t.backend.Readable(); err != nil {
		return err // the tokens are part of the missing state
	}
	return request.Identify(ctx, t.backend, c, secret)
}

// endSignIn records a sign-out. Any token can repeat that, so it shares the bound of logins.
func (t *Tokens) endSignIn(ctx context.Context, c *request.Caller, of *acl.Identity, signIn acl.SignIn) error {
	ctx, cancel := context.WithTimeout(ctx, signOutTimeout)
	defer cancel()
	c.Ticket().ReleaseWorker()
	slot, err := t.await(ctx, t.proposing, c.Tenant())
	if err != nil {
		return err
	}
	defer t.proposing.Release(slot)
	_, err = request.Apply(ctx, t.backend, c, &command.Acl{
		Step:   command.Acl_SIGN_OUT,
		Id:     of.ID(),
		SignIn: int64(signIn),
	})
	return err
}
