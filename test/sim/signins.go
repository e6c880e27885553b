package sim

import (
	"net/http"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// useSignIns signs in to the console twice with a new token, and signs out once. Any node must then
// refuse one cookie and accept the other, also after a restart or a restore, until the token is
// deleted. The page Access requires a token even while the others do not, and reads linearizably.
func (c *client) useSignIns() {
	id := c.unique()
	if c.sendAs(ManagementSecret, post("/acl/tokens", managementToken(id, c.name))).status != http.StatusCreated {
		return
	}
	ended, kept := c.signIn(id), c.signIn(id)
	if ended != "" && kept != "" {
		c.expectAccess(ended, http.StatusOK)
		got := c.run.send(c.anyNode(), request{method: http.MethodPost, target: "/ui/sign-out", cookie: ended})
		if string(got.body) == "You are signed out." {
			c.expectAccess(ended, http.StatusUnauthorized)
		}
		c.expectAccess(kept, http.StatusOK)
	}
	deletion := c.sendAs(ManagementSecret, request{method: http.MethodDelete, target: "/acl/tokens/" + id})
	if deletion.status == http.StatusOK {
		c.expectAccess(kept, http.StatusUnauthorized)
	}
}

// signIn returns the cookie of a new sign-in with a token; "" if the node has failed, or says
// that only it accepts the cookie.
func (c *client) signIn(id string) string {
	_ = sleep.For(c.run.ctx, time.Millisecond) // a sign-in is identified by its time
	form := request{method: http.MethodPost, target: "/ui/sign-in", body: []byte("secret=" + secretOf(id))}
	if got := c.run.send(c.anyNode(), form); string(got.body) == "You are signed in." {
		return got.cookie
	}
	return ""
}

func (c *client) expectAccess(cookie string, status int) {
	got := c.run.send(c.anyNode(), request{method: http.MethodGet, target: "/ui/access", cookie: cookie})
	failed := got.status == 0 || got.status >= http.StatusTooManyRequests
	if !failed && got.status != status {
		c.run.t.Errorf("seed %d: a sign-in gets a wrong decision, want %d\n\t%v", c.run.Seed, status, got)
	}
}
