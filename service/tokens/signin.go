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

// signInTimeout bounds the write of a sign-in or a sign-out, and is enough for an election.
const signInTimeout = 5 * time.Second

// SignIn makes the token with a secret the caller's, and returns a sealed sign-in for
// request.Origin.SignIn. Anyone may call it. It needs no leader if this node has the token. With a
// leader, it also ends the sign-in that the request has. Errors: unauthenticated.
//
// Every node accepts the sign-in if shared is set. Otherwise the token lacks its sign-in key, which
// could not be stored, and only this node does.
func (t *Tokens) SignIn(ctx context.Context, c *request.Caller, secret string) (sealed string, shared bool, err error) {
	if secret == "" {
		return "", false, apierror.BadRequest("enter the secret of a token")
	}
	if err := t.identify(ctx, c, secret); err != nil {
		return "", false, err
	}
	token, hasLeader := c.Token(), t.backend.Leader().Known
	old, signIn, err := request.OpenSignIn(t.backend, c)
	if err == nil && hasLeader {
		_ = t.endSignIn(ctx, c, old, signIn) // an outage must not prevent the new sign-in
	}
	shared = len(token.SignInKey) > 0
	if !shared && hasLeader {
		shared = t.applyForConsole(ctx, c, &command.Acl{
			Step: command.Acl_SET_SIGN_IN_KEY, Id: token.ID, Sha256: token.Hash[:], SignInKey: acl.SignInKey(secret),
		}) == nil
	}
	if !shared {
		request.AcceptSignIns(t.backend, secret)
	}
	return token.SealSignIn(secret, time.Now()), shared, nil
}

var errSignInElsewhere = apierror.New("not_ready", "this node cannot verify the sign-in, which another node may accept")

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
	if !errors.Is(err, apierror.ErrUnknownToken) {
		return err
	}
	if _, _, err := request.OpenSignIn(t.backend, c); errors.Is(err, acl.ErrNoSignInKey) {
		return errSignInElsewhere
	}
	return nil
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

// endSignIn records a sign-out.
func (t *Tokens) endSignIn(ctx context.Context, c *request.Caller, of *acl.Identity, signIn acl.SignIn) error {
	return t.applyForConsole(ctx, c, &command.Acl{
		Step:   command.Acl_SIGN_OUT,
		Id:     of.ID(),
		SignIn: int64(signIn),
	})
}

// applyForConsole applies a change that any token can cause, so it shares the bound of logins.
func (t *Tokens) applyForConsole(ctx context.Context, c *request.Caller, change *command.Acl) error {
	ctx, cancel := context.WithTimeout(ctx, signInTimeout)
	defer cancel()
	c.Ticket().ReleaseWorker()
	slot, err := t.await(ctx, t.proposing, c.Tenant())
	if err != nil {
		return err
	}
	defer t.proposing.Release(slot)
	_, err = request.Apply(ctx, t.backend, c, change)
	return err
}
