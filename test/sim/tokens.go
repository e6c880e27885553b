package sim

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/security/acl"
)

// ManagementSecret is the secret of the first token. In a world without that token, every creation
// of a token is refused, and useTokens checks nothing.
const ManagementSecret = "management"

// authors are the ids of the tokens with which the clients write, if the world requires tokens.
var authors = []string{"alice", "bob"}

// changingAuthor is the id of a token that changes while a crowd writes with it.
const changingAuthor = "carol"

func secretOf(id string) string { return "secret-" + id }

func sha256Hex(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

func managementToken(id string) wire.TokenRequest {
	return wire.TokenRequest{ID: id, Policies: []string{acl.Management}, SecretSHA256: sha256Hex(secretOf(id))}
}

// createAuthors waits until the new cluster has the tokens of authors, and a policy for joins.
func (r *run) createAuthors() error {
	if !r.world.RequiresTokens() {
		return nil
	}
	// Real nodes with tokens authenticate each other with TLS. The nodes of a bubble have no TLS,
	// so they join through the API, without a token.
	allowJoins := post("/acl/policies/anonymous", map[string]any{"rules": map[string]string{"cluster": "write"}})
	allowJoins.method = http.MethodPut
	left := []request{allowJoins}
	for _, id := range append([]string{changingAuthor}, authors...) {
		left = append(left, post("/acl/tokens", managementToken(id)))
	}
	for ; len(left) > 0; time.Sleep(100 * time.Millisecond) {
		got := r.send(r.anyMember(r.rand), left[0])
		switch {
		case got.status == http.StatusOK, got.status == http.StatusCreated, got.status == http.StatusConflict:
			left = left[1:]
		case r.now() > time.Minute:
			return fmt.Errorf("no progress: %v", got)
		}
	}
	return nil
}

// sign gives a change the token of a random author, if the world requires tokens. It returns the
// identity that the log entry must have.
func (c *client) sign(ch *change) string {
	key := ch.request.idempotencyKey
	if !c.run.world.RequiresTokens() {
		return identityOf(ch.command, key, "")
	}
	author := pick(c.rand, authors...)
	if c.crowd != nil && c.rand.IntN(8) > 0 { // the few other tokens must stay out of the batch
		author = c.crowd.author
	}
	ch.request.secret = secretOf(author)
	if key != "" {
		key = sha256Hex(author + "\x00" + key) // as the node does, so that tokens share no results
	}
	return identityOf(ch.command, key, author)
}

// changeAuthor updates the token of changingAuthor, which may then lack the permission to write.
func (c *client) changeAuthor() {
	policy := pick(c.rand, acl.Management, acl.Management, acl.Management, acl.ReadOnly)
	update := post("/acl/tokens/"+changingAuthor, wire.TokenUpdate{Policies: []string{policy}})
	update.method = http.MethodPut
	_ = sleep.For(c.run.ctx, upTo(c.rand, 20*time.Millisecond)) // a batch follows two single calls
	c.sendAs(ManagementSecret, update)
}

// authorizes reports whether the token of an entry may write, and has not changed since a node has
// checked it. Other entries have no effect.
func (r *replayer) authorizes(e logEntry) bool {
	update, ok := r.authorUpdate.Message.(*command.Acl)
	if !ok || e.Token != changingAuthor {
		return true
	}
	version := acl.Version(sha256.Sum256([]byte(secretOf(e.Token))), r.authorUpdate.index, 0)
	return e.tokenVersion == version && update.Policies[0] == acl.Management
}

// useTokens creates a token with a given secret, takes its permission away, and deletes it. After
// each step a request with that secret must get the new decision from any node, also after a
// restore. The routes for tokens require one even while the others do not.
func (c *client) useTokens() {
	id := c.unique()
	secret := secretOf(id)
	token := managementToken(id)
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
