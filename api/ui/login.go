package ui

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/neogan74/konsul/service/apierror"
)

const (
	loginTime      = 12 * time.Hour
	maxLogins      = 1024
	loginsPerToken = 32
)

// login is a browser that has signed in.
type login struct {
	cookie          [sha256.Size]byte
	tokenID, secret string
	// active ends with the login, and ends its downloads.
	active context.Context
	end    context.CancelFunc
}

// logins are in the memory of one node, the oldest first.
type logins struct {
	mu  sync.Mutex
	all []login
}

// cookieName depends on the address, because browsers share cookies between the ports of a host.
func cookieName(r *http.Request) string {
	return fmt.Sprintf("konsul-%.4x", sha256.Sum256([]byte(r.Host)))
}

// of returns the login of a request; zero if it has none.
func (l *logins) of(r *http.Request) login {
	cookie, err := r.Cookie(cookieName(r))
	if err != nil {
		return login{}
	}
	sum := sha256.Sum256([]byte(cookie.Value))
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, one := range l.all {
		if one.cookie == sum && one.active.Err() == nil {
			return one
		}
	}
	return login{}
}

// add returns the cookie of a new login. At a limit it ends the oldest one.
func (l *logins) add(tokenID, secret string) string {
	l.mu.Lock()
	defer l.mu.Unlock()
	oldest, n := 0, 0
	for i, one := range slices.Backward(l.all) {
		if one.tokenID == tokenID {
			oldest, n = i, n+1
		}
	}
	if n >= loginsPerToken || len(l.all) >= maxLogins {
		l.all[oldest].end()
		l.all = slices.Delete(l.all, oldest, oldest+1)
	}
	cookie := rand.Text()
	active, end := context.WithTimeout(context.Background(), loginTime)
	l.all = append(l.all, login{sha256.Sum256([]byte(cookie)), tokenID, strings.Clone(secret), active, end})
	return cookie
}

func (l *logins) remove(r *http.Request) {
	old := l.of(r)
	if old.active == nil {
		return
	}
	old.end()
	l.mu.Lock()
	defer l.mu.Unlock()
	l.all = slices.DeleteFunc(l.all, func(one login) bool { return one.cookie == old.cookie })
}

func (u *Console) secret(r *http.Request) string { return u.logins.of(r).secret }

// untilSignOut returns the context for a download. It also ends with the request's login.
func (c *call) untilSignOut() (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(c.Context())
	stop := context.AfterFunc(cmp.Or(c.ui.logins.of(c.HTTP()).active, ctx), cancel)
	return ctx, func() { stop(); cancel() }
}

// replaceLogin ends the login of the request and sets the cookie.
func (c *call) replaceLogin(value string, maxAge int) {
	r := c.HTTP()
	c.ui.logins.remove(r)
	c.Header().Set("Set-Cookie", (&http.Cookie{
		Name: cookieName(r), Value: value, Path: "/ui", MaxAge: maxAge, HttpOnly: true, SameSite: http.SameSiteStrictMode,
		Secure: r.TLS != nil || strings.HasPrefix(r.Header.Get("Origin"), "https:"),
	}).String())
}

func signInPage(c *call) error { return c.render(http.StatusOK, "sign-in", data{"Title": "Sign in"}) }

// signIn also works without a leader, when an operator needs the console most.
func signIn(c *call) error {
	secret := strings.TrimSpace(c.get("secret"))
	if secret == "" {
		return apierror.BadRequest("enter the secret of a token")
	}
	id, err := c.ui.svc.Tokens.Authenticate(c.Context(), c.Caller(), secret)
	if err != nil {
		return err
	}
	c.replaceLogin(c.ui.logins.add(id, secret), 0)
	return c.done(nil, c.ui.home(c.Caller()), "You are signed in.")
}

func signOut(c *call) error {
	c.replaceLogin("", -1)
	return c.done(nil, "/ui/sign-in", "You are signed out.")
}
