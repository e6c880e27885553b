package login

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/neogan74/konsul/internal/outbound"
	"github.com/neogan74/konsul/internal/security/acl"
)

const (
	// refreshAfter is how long a key that the issuer has withdrawn is still accepted. If the issuer
	// does not respond, that time is keepFor, so that logins continue during a short outage.
	refreshAfter = 5 * time.Minute
	keepFor      = time.Hour
	// FetchEvery and fetchBurst bound the fetches from one issuer. A forged JWT looks like one with
	// a new key, so anyone can cause a fetch.
	FetchEvery = 5 * time.Second
	fetchBurst = 3
	// fetchTimeout bounds a fetch, and maxDocument each of its two responses, in bytes.
	fetchTimeout = 3 * time.Second
	maxDocument  = 256 << 10
)

// issuer caches the keys of one issuer. It replaces oidc.RemoteKeySet, which has no bound on its
// fetches, and accepts a withdrawn key until a JWT with an unknown key arrives.
type issuer struct {
	fetch   func(context.Context) (keySet, error)
	limiter *rate.Limiter
	flight  singleflight.Group
	cache   atomic.Pointer[cachedKeys]
	used    time.Time // guarded by Verifier.mu
}

type cachedKeys struct {
	keys    keySet
	fetched time.Time
	err     error // of the last fetch, which has then left the keys unchanged
}

func newIssuer(fetch func(context.Context) (keySet, error)) *issuer {
	i := &issuer{fetch: fetch, limiter: rate.NewLimiter(rate.Every(FetchEvery), fetchBurst)}
	i.cache.Store(new(cachedKeys))
	return i
}

// issuerOf returns the cache that all rules with the same issuer and authorities share.
func (v *Verifier) issuerOf(rule *acl.LoginRule) *issuer {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.issuers == nil {
		v.issuers = map[source]*issuer{}
	}
	from := source{issuer: rule.Issuer, ca: rule.CA}
	if v.issuers[from] == nil {
		maps.DeleteFunc(v.issuers, func(_ source, i *issuer) bool { return time.Since(i.used) > keepFor })
		v.issuers[from] = newIssuer(func(ctx context.Context) (keySet, error) {
			keys, err := from.fetch(ctx)
			if err != nil && v.Log != nil {
				v.Log.Warn("cannot fetch the keys of an issuer; logins fail once the cached keys are too old",
					"issuer", from.issuer, "error", fmt.Sprintf("%.500s", err))
			}
			return keys, err
		})
	}
	v.issuers[from].used = time.Now()
	return v.issuers[from]
}

// verify returns the payload of a JWT that the issuer has signed.
func (i *issuer) verify(ctx context.Context, jwt string, wait WaitFunc) ([]byte, error) {
	payload, err := i.cache.Load().within(refreshAfter).verify(ctx, jwt)
	if err == nil {
		return payload, nil
	}
	var fetched bool
	err = wait(func() { fetched = i.refresh(ctx) })
	if err != nil {
		return nil, err
	}
	cached := i.cache.Load()
	payload, err = cached.within(keepFor).verify(ctx, jwt)
	switch {
	case err == nil:
		return payload, nil
	case cached.err != nil:
		return nil, cached.err
	case !fetched:
		return nil, ErrKeyMayBeNew
	}
	return nil, err
}

// within returns the keys, or none if they are older than maxAge.
func (c *cachedKeys) within(maxAge time.Duration) keySet {
	if time.Since(c.fetched) > maxAge {
		return nil
	}
	return c.keys
}

// refresh fetches the keys, and reports whether the rate has allowed that. Concurrent callers share
// one fetch, so that fetch continues if its own caller gives up.
func (i *issuer) refresh(ctx context.Context) bool {
	fetched, _, _ := i.flight.Do("", func() (any, error) {
		allowed := i.limiter.Allow()
		if allowed {
			i.update(context.WithoutCancel(ctx))
		}
		return allowed, nil
	})
	return fetched.(bool)
}

func (i *issuer) update(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	keys, err := i.fetch(ctx)
	next := cachedKeys{keys: keys, fetched: time.Now()}
	if err != nil {
		next = *i.cache.Load()
		next.err = fmt.Errorf("%w: %.500s", ErrUnavailable, err.Error())
	}
	i.cache.Store(&next)
}

// source says where the keys of an issuer are, and which authorities certify its server.
type source struct{ issuer, ca string }

// fetch gets the keys by OpenID Connect Discovery 1.0. Unlike oidc.NewProvider it bounds the
// responses, and keeps their bodies out of its errors, which callers without a token see.
func (s source) fetch(ctx context.Context) (keySet, error) {
	authorities, err := parseAuthorities(s.ca)
	if err != nil {
		return nil, err
	}
	base := &http.Transport{
		Proxy: http.ProxyFromEnvironment, DialContext: new(net.Dialer).DialContext,
		TLSClientConfig: &tls.Config{RootCAs: authorities},
	}
	defer base.CloseIdleConnections()
	transport := outbound.Transport(base)
	address := strings.TrimSuffix(s.issuer, "/") + "/.well-known/openid-configuration"
	text, err := get(ctx, transport, address)
	if err != nil {
		return nil, fmt.Errorf("GET %s: %w", address, err)
	}
	var discovered struct {
		Issuer string `json:"issuer"`
		Keys   string `json:"jwks_uri"`
	}
	if err := json.Unmarshal(text, &discovered); err != nil {
		return nil, fmt.Errorf("decoding %s: %w", address, err)
	}
	if discovered.Issuer != s.issuer {
		return nil, fmt.Errorf("%s describes the issuer %q, not the rule's", address, discovered.Issuer)
	}
	text, err = get(ctx, transport, discovered.Keys)
	if err != nil {
		return nil, fmt.Errorf("GET %s: %w", discovered.Keys, err)
	}
	return parseKeys(text)
}

// get returns a document. It follows no redirect.
func get(ctx context.Context, transport http.RoundTripper, address string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err := cmp.Or(checkURL(address), err); err != nil {
		return nil, err
	}
	resp, err := transport.RoundTrip(req)
	if err != nil {
		return nil, err
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("status %d", resp.StatusCode)
	}
	return outbound.ReadAll(resp.Body, maxDocument)
}

// checkURL requires HTTPS, because anyone who can replace the keys can log in.
func checkURL(address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Scheme != "https" || u.Host == "" || u.User != nil {
		return errNotHTTPS
	}
	return nil
}

var errNotHTTPS = errors.New("discovery needs an HTTPS URL without a password: " +
	"correct the issuer, or put its keys into the rule")
