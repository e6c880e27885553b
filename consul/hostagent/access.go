package hostagent

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"net/http"
	"sync"
	"time"

	"golang.org/x/sync/singleflight"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service/apierror"
)

const (
	// maxIdentities bounds the cache. Only valid tokens enter it.
	maxIdentities = 2 * catalog.MaxHostRecords
	// maxLookups bounds the requests for the rules of tokens that are in progress.
	maxLookups = 32
	// identifyTimeout bounds a request for the rules of a token.
	identifyTimeout = 4 * time.Second
)

// identities is a cache of the rules of tokens, by the hash of their secrets.
type identities struct {
	lookups  *fair.Pool
	inFlight singleflight.Group
	mu       sync.Mutex
	known    map[[sha256.Size]byte]identity
}

type identity struct {
	*acl.Identity
	at time.Time
	// enforced is false if the server required no tokens.
	enforced bool
	// life is how long the token was still valid at that time; nil = unlimited.
	life *wire.Duration
}

func (id identity) expired() bool {
	return id.life != nil && time.Since(id.at) >= time.Duration(*id.life)
}

// tenant returns for whom a lookup counts. All unknown secrets are one tenant.
func (id identity) tenant() fair.Tenant {
	switch {
	case id.Identity == nil:
		return fair.Tenant{Member: "unknown"}
	case id.Token == nil:
		return fair.Tenant{}
	}
	return fair.Tenant{Group: id.Token.Name}
}

func (ids *identities) get(key [sha256.Size]byte) (id identity, known bool) {
	ids.mu.Lock()
	defer ids.mu.Unlock()
	id, known = ids.known[key]
	return id, known
}

// KnownName returns the name of the token that Identify has last found for a secret; "" = none.
func (a *Agent) KnownName(secret string) string {
	secret = cmp.Or(secret, a.tokens.Load().Default)
	have, _ := a.identities.get(sha256.Sum256([]byte(secret)))
	return have.tenant().Group
}

// Identify returns the permissions for a secret, which may be empty. It asks a server unless it has
// done so within maxAge. While no server responds, a known token keeps its rules until it expires.
// An agent that has no token and has never needed one then allows everything.
func (a *Agent) Identify(ctx context.Context, own string, maxAge time.Duration) (*acl.Identity, error) {
	tokens := a.tokens.Load()
	secret := cmp.Or(own, tokens.Default)
	key := sha256.Sum256([]byte(secret))
	have, known := a.identities.get(key)
	if !have.enforced && maxAge > 0 { // no token can end, so frequent lookups are useless
		maxAge = identityAge
	}
	if known && time.Since(have.at) < maxAge && !have.expired() {
		return have.Identity, nil
	}
	// If the syncer reaches no server, this request would only wait for its timeout.
	_, err := a.syncer.status()
	if !unreachable(err) {
		var who *acl.Identity
		who, err = a.lookUp(ctx, have.tenant(), secret, key)
		if err == nil {
			return who, nil
		}
	}
	have, known = a.identities.get(key) // another lookup may have found that the token is deleted
	noResponse := unreachable(err) || errors.Is(err, context.DeadlineExceeded)
	switch {
	case own == "" && a.tokens.outdated(tokens, err):
		return a.Identify(ctx, own, maxAge)
	case denied(err), have.expired():
		return nil, apierror.ErrUnknownToken
	case known && have.outlasts(err, maxAge):
		return have.Identity, nil
	case noResponse && tokens == Tokens{} && !a.store.file.needsTokens.Load():
		all, _ := acl.BuiltIn(acl.Management)
		return &acl.Identity{Permissions: acl.Combine(all)}, nil
	case rejected(err): // /v1 would hide the reason behind "No cluster leader"
		return nil, &apierror.Error{
			Code:       "not_ready",
			RetryAfter: 1,
			Text:       "a server refuses this host agent: " + err.Error(),
		}
	}
	return nil, &apierror.Error{Code: "no_leader", RetryAfter: 1, Text: "no server can check the token: " + err.Error()}
}

// outlasts reports whether an identity is still used after its lookup has failed.
func (id identity) outlasts(err error, maxAge time.Duration) bool {
	if errors.Is(err, apicall.ErrOverloaded) {
		// A token that has lost a permission can cause this by exceeding the rate of its lookups.
		// So the error must not keep its old rules for longer than usual.
		return id.Token == nil || (maxAge > 0 && time.Since(id.at) < identityAge)
	}
	return unreachable(err) || maxAge > 0
}

// lookUp waits for the rules of a secret. While the servers are overloaded it repeats the request,
// and holds no slot in between.
func (a *Agent) lookUp(
	ctx context.Context, tenant fair.Tenant, secret string, key [sha256.Size]byte,
) (*acl.Identity, error) {
	for begin := time.Now(); ; {
		who, err := a.lookUpOnce(ctx, tenant, secret, key)
		if !errors.Is(err, apicall.ErrOverloaded) || time.Since(begin) >= serverTimeout {
			return who, err
		}
		interrupted := sleep.For(ctx, retryEvery)
		if interrupted != nil {
			return nil, err
		}
	}
}

// lookUpOnce makes or joins one request. That continues after ctx has ended, to update the cache.
func (a *Agent) lookUpOnce(
	ctx context.Context, tenant fair.Tenant, secret string, key [sha256.Size]byte,
) (*acl.Identity, error) {
	ids := &a.identities
	slot := &fair.Reservation{Tenant: tenant}
	if err := ids.lookups.Wait(ctx, slot); err != nil {
		return nil, err
	}
	// The servers may have failed during the wait.
	if _, err := a.syncer.status(); unreachable(err) {
		ids.lookups.Release(slot)
		return nil, err
	}
	done := make(chan singleflight.Result, 1)
	go func() {
		defer ids.lookups.Release(slot)
		ask := func() (any, error) { return a.askServers(a.running, secret, key) }
		who, err, _ := ids.inFlight.Do(string(key[:]), ask)
		done <- singleflight.Result{Val: who, Err: err}
	}()
	select {
	case result := <-done:
		return result.Val.(*acl.Identity), result.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// unreachable reports whether no server has responded, or none that works.
func unreachable(err error) bool {
	failed, ok := errors.AsType[*apicall.Error](err)
	if !ok {
		return false
	}
	status := failed.Status
	return status == 0 || status == http.StatusServiceUnavailable || status == http.StatusGatewayTimeout
}

// askServers requests the rules for a secret, and updates the cache.
func (a *Agent) askServers(ctx context.Context, secret string, key [sha256.Size]byte) (*acl.Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, identifyTimeout)
	defer cancel()
	access, err := a.servers.WithToken(secret).Access(ctx)
	ids := &a.identities
	ids.mu.Lock()
	defer ids.mu.Unlock()
	if denied(err) {
		a.store.file.needsTokens.Store(true)
		delete(ids.known, key)
	}
	if err != nil {
		return nil, err
	}
	a.store.file.needsTokens.Store(access.Enabled)
	who, err := identityOf(access, a.store.node.Name)
	if err != nil {
		return nil, err
	}
	delete(ids.known, key)
	for other := range ids.known { // a full cache evicts a random entry
		if len(ids.known) < maxIdentities {
			break
		}
		delete(ids.known, other)
	}
	ids.known[key] = identity{who, time.Now(), access.Enabled, access.ExpiresIn}
	return who, nil
}

// identityOf returns the permissions on a host. They count only for the routes that the agent
// serves itself, which know no other node. So a token that may run the host gets "checks: write",
// whatever its rules for other nodes are. A rule for the host also counts for its agent.
func identityOf(access wire.Access, host string) (*acl.Identity, error) {
	var rules []acl.Rules
	text, err := json.Marshal(access.Rules)
	if err := cmp.Or(err, json.Unmarshal(text, &rules)); err != nil {
		return nil, err
	}
	var all acl.Rules
	for _, policy := range rules {
		all.AddAll(policy)
	}
	for name, level := range all.Hosts {
		all.Add(acl.Agents, name, level)
	}
	if acl.Combine(all).AllowsName(acl.Hosts, []byte(host), acl.Write) {
		all.Nodes = nil
		all.Add(acl.Checks, "", acl.Write)
	}
	who := &acl.Identity{Permissions: acl.Combine(all)}
	if access.Token != "" {
		who.Token = &acl.Token{ID: access.Token, Name: access.Name}
	}
	return who, nil
}
