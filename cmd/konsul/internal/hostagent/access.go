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

	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
)

const (
	// identityAge is how long the rules of a token are used without a request to a server.
	identityAge = 30 * time.Second
	// maxIdentities bounds the cache. Only valid tokens enter it.
	maxIdentities = 256
	// identifyTimeout bounds a request for the rules of a token.
	identifyTimeout = 4 * time.Second
)

// identities is a cache of the rules of tokens, by the hash of their secrets.
type identities struct {
	inFlight singleflight.Group
	mu       sync.Mutex
	known    map[[sha256.Size]byte]identity
}

type identity struct {
	*acl.Identity
	at time.Time
}

// Identify implements catalog.Agent. While no server responds, a known token keeps its rules.
// An agent that has no token and has never needed one then allows everything.
func (a *Agent) Identify(ctx context.Context, secret string, current bool) (*acl.Identity, error) {
	tokens := a.tokens.Load()
	ids := &a.identities
	secret = cmp.Or(secret, tokens.Default)
	key := sha256.Sum256([]byte(secret))
	ids.mu.Lock()
	have, known := ids.known[key]
	ids.mu.Unlock()
	if known && !current && time.Since(have.at) < identityAge {
		return have.Identity, nil
	}
	// If the syncer reaches no server, this request would only wait for its timeout.
	_, err := a.syncer.status()
	if !unreachable(err) {
		var who any
		who, err, _ = ids.inFlight.Do(string(key[:]), func() (any, error) { return a.askServers(context.WithoutCancel(ctx), secret, key) })
		if err == nil {
			return who.(*acl.Identity), nil
		}
	}
	switch {
	case denied(err):
		return nil, apierror.New("unauthenticated", "%v", acl.ErrUnknown)
	case known && (unreachable(err) || !current):
		return have.Identity, nil
	case unreachable(err) && *tokens == Tokens{} && !a.store.file.needsTokens.Load():
		all, _ := acl.BuiltIn(acl.Management)
		return &acl.Identity{Permissions: acl.Combine(all)}, nil
	}
	return nil, &apierror.Error{Code: "no_leader", RetryAfter: 1, Text: "no server can check the token: " + err.Error()}
}

// unreachable reports whether no server has responded, or none that works.
func unreachable(err error) bool {
	failed, ok := errors.AsType[*client.Error](err)
	return ok && (failed.Status == 0 || failed.Status == http.StatusServiceUnavailable || failed.Status == http.StatusGatewayTimeout)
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
	ids.known[key] = identity{who, time.Now()}
	return who, nil
}

// identityOf returns the permissions on a host. A token for the host may change the checks of its
// node.
func identityOf(access wire.Access, host string) (*acl.Identity, error) {
	var rules []acl.Rules
	text, err := json.Marshal(access.Rules)
	if err := cmp.Or(err, json.Unmarshal(text, &rules)); err != nil {
		return nil, err
	}
	if acl.Combine(rules...).AllowsName(acl.Hosts, []byte(host), acl.Write) {
		rules = append(rules, acl.Rules{Checks: new(acl.Write)})
	}
	who := &acl.Identity{Permissions: acl.Combine(rules...)}
	if access.Token != "" {
		who.Token = &acl.Token{ID: access.Token}
	}
	return who, nil
}
