package sim

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/login/logintest"
)

const (
	// tenantPolicy allows all keys and sessions, but makes no operator.
	tenantPolicy = "tenant"
	loginRule    = "ci"
)

// tenants are the names that are no operators. Those with a slash log in. A change of loginRule
// must spare the hand-made tokens with its name.
var tenants = []string{"shop", loginRule, loginRule + "/shop", loginRule + "/mail"}

// tenant is a name whose tokens come and go. One client acts for it.
type tenant struct {
	name   string
	issuer *logintest.Issuer
	// tokens has those that may be valid, the oldest first.
	tokens []wire.Token
}

// ownedSession is a session with the name that has requested it.
type ownedSession struct{ id, owner string }

// startTenants starts a client for each tenant, and the operators that interfere with them.
func (r *run) startTenants(pause time.Duration) {
	issuer := logintest.New()
	r.newClient().setLoginRule(issuer)
	for _, name := range tenants {
		t := &tenant{name: name, issuer: issuer}
		r.startClient(2*pause, t.step)
	}
	r.startClient(4*pause, (*client).useAnySession)
	r.startClient(r.Duration/5, func(c *client) { c.changeLoginRule(issuer) })
}

func (t *tenant) step(c *client) {
	c.tenant = t
	switch n := c.rand.IntN(40); {
	case c.run.noTTLs.Load():
	case len(t.tokens) == 0:
		t.addToken(c)
	case n < 3:
		t.replaceToken(c)
	case n < 5: // the sessions must end although the name has a token again
		for range len(t.tokens) {
			t.revokeOldest(c)
		}
		t.addToken(c)
	case n < 7:
		t.rotateOldest(c)
	case n < 15:
		c.useAnySession()
	case n < 20:
		c.useCounters()
	default:
		c.useLock(c.tenantLock())
	}
}

// tenantLock returns a key that no other client waits for, because tenants may hold it for ever.
func (c *client) tenantLock() string { return pick(c.rand, "locks/3", "locks/4", "locks/5") }

// useAnySession uses a recent session of any name, with a key that it holds or a random one.
func (c *client) useAnySession() {
	h := &c.run.history
	h.mu.Lock()
	recent := h.sessions[max(0, len(h.sessions)-8):]
	h.mu.Unlock()
	if len(recent) == 0 {
		return
	}
	own, key := c.session, c.tenantLock()
	var lock entry
	_ = json.Unmarshal(c.read(c.anyNode(), &read{key: key}).body, &lock) // an error leaves no holder
	c.session = lock.Session
	if c.session == "" {
		c.session = pick(c.rand, recent...).id
	}
	c.useLock(key)
	c.session = own
}

func (t *tenant) addToken(c *client) {
	if subject, logsIn := strings.CutPrefix(t.name, loginRule+"/"); logsIn {
		got := c.run.send(c.anyNode(),
			post("/acl/login", wire.LoginRequest{Rule: loginRule, JWT: t.issuer.JWT(subject, nil)}))
		var token wire.Token
		if got.status == http.StatusCreated && json.Unmarshal(got.body, &token) == nil {
			t.tokens = append(t.tokens, token)
		}
		return
	}
	id := c.unique()
	create := wire.TokenRequest{
		ID:           id,
		Name:         t.name,
		Policies:     []string{tenantPolicy},
		SecretSHA256: sha256Hex(secretOf(id)),
	}
	if !c.sendAs(ManagementSecret, post("/acl/tokens", create)).refused() {
		t.tokens = append(t.tokens, wire.Token{ID: id, Secret: secretOf(id)})
	}
}

// rotateOldest gives the oldest token a new secret. If the response is lost, it deletes the token,
// because the name could otherwise never lose its last one.
func (t *tenant) rotateOldest(c *client) {
	path := "/acl/tokens/" + t.tokens[0].ID
	got := c.sendAs(ManagementSecret, request{method: http.MethodPost, target: path + "/rotate"})
	if got.status != http.StatusOK || json.Unmarshal(got.body, &t.tokens[0]) != nil {
		c.sendAs(ManagementSecret, request{method: http.MethodDelete, target: path})
	}
}

// replaceToken adds a token, and revokes the oldest if there are more than two.
func (t *tenant) replaceToken(c *client) {
	t.addToken(c)
	if len(t.tokens) > 2 {
		t.revokeOldest(c)
	}
}

// revokeOldest lets an operator revoke the oldest token. One from a login may also revoke itself.
func (t *tenant) revokeOldest(c *client) {
	oldest := t.tokens[0]
	revoke := request{method: http.MethodDelete, target: "/acl/tokens/" + oldest.ID}
	if strings.HasPrefix(t.name, loginRule+"/") {
		revoke = pick(c.rand, revoke, request{method: http.MethodDelete, target: "/acl/self", secret: oldest.Secret})
	}
	got := c.run.send(c.anyNode(), revoke)
	if got.status != 0 && got.status < http.StatusTooManyRequests {
		t.tokens = t.tokens[1:]
	}
}

// send sends one attempt of a write with any of the tokens. So the attempts with one idempotency
// key have different tokens, some of them newer than the first attempt.
func (t *tenant) send(c *client, m *member, req request) *call {
	if len(t.tokens) == 0 || (req.idempotencyKey != "" && c.rand.IntN(8) == 0) {
		t.replaceToken(c)
	}
	req.secret = "unknown"
	if len(t.tokens) > 0 {
		req.secret = pick(c.rand, t.tokens...).Secret
	}
	got := c.run.send(m, req)
	if got.status == http.StatusUnauthorized {
		t.tokens = slices.DeleteFunc(t.tokens, func(token wire.Token) bool { return token.Secret == req.secret })
	}
	return got
}

func (c *client) changeLoginRule(issuer *logintest.Issuer) {
	if c.run.noTTLs.Load() {
		return
	}
	if c.rand.IntN(4) == 0 {
		c.sendAs(ManagementSecret, request{method: http.MethodDelete, target: "/acl/login-rules/" + loginRule})
	}
	c.setLoginRule(issuer)
}

// setLoginRule sets one of two rules, so half of the calls change at most the denied names. The
// tokens of one rule expire before their sessions.
func (c *client) setLoginRule(issuer *logintest.Issuer) {
	rule := apitest.LoginRule(issuer, tenantPolicy)
	rule.Lifetime = wire.Duration(pick(c.rand, 2*time.Second, time.Minute))
	rule.DeniedNames = pick(c.rand, nil, nil, []string{loginRule + "/shop"}, []string{loginRule + "/mail"})
	c.sendAs(ManagementSecret, putJSON("/acl/login-rules/"+loginRule, rule))
}

// revokedSessionsHaveEnded returns an error if a node lists a session whose owner was revoked, or
// one with a wrong owner.
func (r *run) revokedSessionsHaveEnded(m *member) error {
	if !r.world.RequiresTokens() {
		return nil
	}
	got := r.send(m, request{method: http.MethodGet, target: "/sessions"})
	var list struct{ Sessions []wire.Session }
	if got.status != http.StatusOK || json.Unmarshal(got.body, &list) != nil {
		return fmt.Errorf("%s lists no sessions: %v", m.ID(), got)
	}
	truth, err := replay(r.journal())
	if err == nil {
		err = truth.at(got.index).checkSessions(list.Sessions)
	}
	if err != nil {
		time.Sleep(5 * time.Second) // a replay is too expensive for each attempt of await
	}
	return err
}
