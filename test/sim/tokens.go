package sim

import (
	"crypto/sha256"
	"encoding/hex"
	"net/http"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
)

// ManagementSecret is the secret of the first token. In a world without that token, every creation
// of a token is refused, and useTokens checks nothing.
const ManagementSecret = "management"

// useTokens creates a token with a given secret, takes its permission away, and deletes it. After
// each step a request with that secret must get the new decision from any node, also after a
// restore. The routes for tokens require one even while the others do not.
func (c *client) useTokens() {
	id := c.unique()
	secret := "secret-" + id
	hash := sha256.Sum256([]byte(secret))
	token := wire.TokenRequest{ID: id, Policies: []string{acl.Management}, SecretSHA256: hex.EncodeToString(hash[:])}
	create := post("/acl/tokens", token)
	token.ID += "-twin"
	createTwin := post("/acl/tokens", token)
	path := "/acl/tokens/" + id
	update := post(path, wire.TokenUpdate{Policies: []string{acl.ReadOnly}})
	update.method = http.MethodPut
	use := request{method: http.MethodGet, target: path}

	if c.sendAs(ManagementSecret, create).status != http.StatusCreated {
		return
	}
	for _, step := range []struct {
		secret  string
		request request
		status  int
	}{
		{secret, use, http.StatusOK},
		{ManagementSecret, createTwin, http.StatusConflict},
		{ManagementSecret, update, http.StatusOK},
		{secret, use, http.StatusForbidden},
		{ManagementSecret, request{method: http.MethodDelete, target: path}, http.StatusOK},
		{secret, use, http.StatusUnauthorized},
	} {
		got := c.sendAs(step.secret, step.request)
		// A node that lacks the deletion still refuses the token for its policy.
		isLate := step.status == http.StatusUnauthorized && got.status == http.StatusForbidden
		if got.status == 0 || got.status >= http.StatusTooManyRequests || isLate {
			return // after an unknown outcome, the next decision is unknown, too
		}
		if got.status != step.status {
			c.run.t.Errorf("seed %d: a token gets a wrong decision, want %d\n\t%v", c.run.Seed, step.status, got)
			return
		}
	}
}

func (c *client) sendAs(secret string, req request) *call {
	req.secret = secret
	return c.run.send(c.anyNode(), req)
}
