package sim

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// ManagementSecret is the secret of the first token. In a world without that token, every creation
// of a token is refused, and useTokens checks nothing.
const ManagementSecret = "management"

// authors are the names of the operators as which most clients write, if the world requires tokens.
var authors = []string{"alice", "bob"}

// statedNames are the names that clients state. A world that requires tokens must ignore them.
var statedNames = []string{"", "alice", "Zoë\u00a0Li"}

// changingAuthor is the name of a token that changes while a crowd writes with it.
const changingAuthor = "carol"

// tokenOf returns the id of an author's token.
func tokenOf(author string) string { return "token-of-" + author }

func secretOf(id string) string { return "secret-" + id }

func sha256Hex(text string) string {
	sum := sha256.Sum256([]byte(text))
	return hex.EncodeToString(sum[:])
}

func managementToken(id, name string) wire.TokenRequest {
	return wire.TokenRequest{
		ID:           id,
		Name:         name,
		Policies:     []string{acl.Management},
		SecretSHA256: sha256Hex(secretOf(id)),
	}
}

// createAuthors waits until the new cluster has the tokens of authors, and the policies.
func (r *run) createAuthors() error {
	if !r.world.RequiresTokens() {
		return nil
	}
	// Real nodes with tokens authenticate each other with TLS. The nodes of a bubble have no TLS,
	// so they join through the API, without a token.
	left := []request{
		putJSON("/acl/policies/anonymous", json.RawMessage(`{"rules":{"cluster":"write"}}`)),
		putJSON("/acl/policies/"+tenantPolicy, json.RawMessage(`{"rules":{"keys":{"":"write"},"sessions":"write"}}`)),
	}
	for _, name := range append([]string{changingAuthor}, authors...) {
		left = append(left, post("/acl/tokens", managementToken(tokenOf(name), name)))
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

// sign gives a change a stated name, and the token of a random author if the world requires tokens.
// It returns the identity that the log entry must have.
func (c *client) sign(ch *change) string {
	ch.request.statedName = pick(c.rand, statedNames...)
	if c.crowd != nil {
		ch.request.statedName = c.crowd.statedName
	}
	key := ch.request.idempotencyKey
	if !c.run.world.RequiresTokens() {
		return identityOf(ch.command, key, record.StatedAuthor(ch.request.statedName))
	}
	author := pick(c.rand, authors...)
	// A few writes of a crowd have other tokens, which must stay out of the batch.
	if c.crowd != nil && (c.crowd.oneAuthor || c.rand.IntN(8) > 0) {
		author = c.crowd.author
	}
	ch.request.secret = secretOf(tokenOf(author))
	if c.tenant != nil {
		author = c.tenant.name // tenant.send chooses a token for each attempt
	}
	c.author = author
	if key != "" {
		key = sha256Hex(author + "\x00" + key) // as the node does, so that names share no results
	}
	return identityOf(ch.command, key, author)
}

// changeAuthor updates the token of changingAuthor, which may then lack the permission to write.
func (c *client) changeAuthor() {
	policy := pick(c.rand, acl.Management, acl.Management, acl.Management, acl.ReadOnly)
	update := putJSON("/acl/tokens/"+tokenOf(changingAuthor), wire.TokenUpdate{Policies: []string{policy}})
	_ = sleep.For(c.run.ctx, upTo(c.rand, 20*time.Millisecond)) // a batch follows two single calls
	c.sendAs(ManagementSecret, update)
}

// authorizes reports whether the token of an entry may write, and has not changed since a node has
// checked it. Other entries have no effect.
func (r *replayer) authorizes(e logEntry) bool {
	isReadOnly := slices.Contains(r.model.ACL.Tokens[e.Token].GetPolicies(), acl.ReadOnly)
	return r.model.Authorizes(e.Command) && (!isReadOnly || skipsAllParts(e))
}

// skipsAllParts reports whether e is a bulk without writes, which needs no permission. It replaces
// the entry of a request whose token has just lost one.
func skipsAllParts(e logEntry) bool {
	bulk, ok := e.Message.(*command.Bulk)
	return ok && !slices.ContainsFunc(bulk.Parts, func(part *command.Txn) bool { return part.Len() > 0 })
}

// useTokens creates a token with a given secret, takes its permission away, and deletes it. After
// each step a request with that secret must get the new decision from any node, also after a
// restore. The routes for tokens require one even while the others do not.
func (c *client) useTokens() {
	id := c.unique()
	secret := secretOf(id)
	token := managementToken(id, c.name)
	create := post("/acl/tokens", token)
	token.ID += "-twin"
	createTwin := post("/acl/tokens", token)
	path := "/acl/tokens/" + id
	update := putJSON(path, wire.TokenUpdate{Policies: []string{acl.ReadOnly}})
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
		wasRead := step.secret == secret && got.status == http.StatusOK
		if wasRead && !strings.Contains(string(got.body), `"author":"`+acl.BootstrapName+`"`) {
			c.run.t.Errorf("seed %d: a token does not name its creator\n\t%v", c.run.Seed, got)
		}
	}
}

func (c *client) sendAs(secret string, req request) *call {
	req.secret = secret
	return c.run.send(c.anyNode(), req)
}
