package ui

import (
	"crypto/sha256"
	"fmt"
	"net/http"
	"strings"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
)

// cookieName depends on the cluster, because browsers share cookies between the ports of a host. It
// must not depend on the header Host, which a proxy may set for each node.
func (u *Console) cookieName() string {
	return fmt.Sprintf("konsul-%.4x", sha256.Sum256([]byte(u.svc.ClusterID())))
}

// signInOf returns the sealed sign-in in the cookie of a request; "" = none.
func (u *Console) signInOf(r *http.Request) string {
	cookie, err := r.Cookie(u.cookieName())
	if err != nil {
		return ""
	}
	return cookie.Value
}

// setCookie sets no path. The browser then uses the directory of the request, which is that of the
// console also below the path of a proxy.
func (u *Console) setCookie(r *api.Request, value string, maxAge int) {
	r.Header().Set("Set-Cookie", (&http.Cookie{
		Name: u.cookieName(), Value: value, MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.HTTP().TLS != nil || strings.HasPrefix(r.HTTP().Header.Get("Origin"), "https:"),
	}).String())
}

func signInPage(c *call) error { return c.render(http.StatusOK, "sign-in", data{"Title": "Sign in"}) }

// signIn also works without a leader, when an operator needs the console most.
func signIn(c *call) error {
	sealed, shared, err := c.ui.svc.Tokens.SignIn(c.Context(), c.Caller(), strings.TrimSpace(c.get("secret")))
	if err != nil {
		return err
	}
	c.ui.setCookie(c.Request, sealed, 0)
	message := "You are signed in."
	if !shared {
		message = "You are signed in on this node only, because the cluster has no leader or is being upgraded.\n" +
			"Sign in again afterwards."
	}
	return c.done(nil, c.ui.home(c.Caller()), message)
}

// signOut removes the cookie even if the cluster cannot record the sign-out.
func signOut(c *call) error {
	if c.ui.svc.ClusterID() == "" { // this node does not know the name of the cookie
		return apierror.New("not_ready", "this node is in no cluster yet, so you are still signed in: sign out again")
	}
	message := "You are signed out."
	err := c.ui.svc.Tokens.SignOut(c.Context(), c.Caller())
	if err != nil {
		message = fmt.Sprintf("This browser is signed out, but the cluster has not confirmed the sign-out: %s.\n"+
			"A copy of the browser's cookie may stay valid for up to %.0f hours. If one may exist, rotate the token.",
			c.FailureOf(err).Text, acl.SignInLifetime.Hours())
	}
	c.ui.setCookie(c.Request, "", -1)
	return c.done(nil, "sign-in", message)
}
