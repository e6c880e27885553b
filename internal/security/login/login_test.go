package login

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/login/logintest"
)

// test/api has the table of refused JWTs, because it also checks that they change nothing.

func run(fetch func()) error {
	fetch()
	return nil
}

func publicPEM(t *testing.T, key any) string {
	t.Helper()
	der, err := x509.MarshalPKIXPublicKey(key)
	require.NoError(t, err)
	return string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))
}

func TestStaticKeys(t *testing.T) {
	rsaKey, _ := rsa.GenerateKey(rand.Reader, 2048)
	ecKey, _ := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	rule := logintest.New().Rule()
	rule.Keys = publicPEM(t, rsaKey.Public()) + publicPEM(t, ecKey.Public())
	all := map[string]any{
		"iss":  rule.Issuer,
		"aud":  []string{"other", "konsul"},
		"sub":  "a",
		"team": "shop",
		"exp":  time.Now().Unix() + 3600,
	}
	for algorithm, key := range map[jose.SignatureAlgorithm]any{
		jose.RS256: rsaKey,
		jose.PS384: rsaKey,
		jose.ES256: ecKey,
	} {
		signer, err := jose.NewSigner(jose.SigningKey{Algorithm: algorithm, Key: key}, nil)
		require.NoError(t, err)
		signed, err := jwt.Signed(signer).Claims(all).Serialize()
		require.NoError(t, err)
		_, err = new(Verifier).Verify(t.Context(), rule, signed, run)
		require.NoError(t, err, algorithm)
	}

	short, _ := rsa.GenerateKey(rand.Reader, 1024)
	private, _ := json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: ecKey}}})
	for keys, want := range map[string]string{
		publicPEM(t, short.Public()): "found no key",
		"text":                       "found no key",
		string(private):              "only public keys",
		`{"keys":[{"kty":"oct","k":"c2VjcmV0"}]}`:          "only public keys",
		strings.Repeat(rule.Keys, 33):                      "at most 64",
		strings.ReplaceAll(rule.Keys, "PUBLIC", "PRIVATE"): "use only blocks",
	} {
		require.ErrorContains(t, CheckRule(&acl.LoginRule{Keys: keys}), want)
	}
}

func TestNestedClaimsAndNumbersMatchExactly(t *testing.T) {
	i := logintest.New()
	rule := i.Rule()
	rule.Claims = map[string]string{"/k8s.io/a~1b/id": "9007199254740993", "https://example.com/ok": "true"}
	rule.NameClaim = "/k8s.io/name"
	verify := func(id int64) (*Grant, error) {
		nested := map[string]any{"name": "web", "a/b": map[string]any{"id": id}}
		return new(Verifier).Verify(t.Context(), rule,
			i.JWT("s", map[string]any{"k8s.io": nested, "https://example.com/ok": true}), run)
	}
	first, err := verify(9007199254740993)
	require.NoError(t, err)
	require.Equal(t, "r/web", first.Name)
	second, _ := verify(9007199254740993)
	require.Equal(t, first.ClaimsHash, second.ClaimsHash)
	require.NotEqual(t, first.JWTHash, second.JWTHash)
	_, err = verify(9007199254740992) // the same as a float64
	require.ErrorContains(t, err, "requires another value")
}

func TestAListMatchesIfItContainsTheValue(t *testing.T) {
	i := logintest.New()
	rule := i.Rule()
	verify := func(want string) error {
		rule.Claims = map[string]string{"groups": want}
		groups := []any{"dev", "ops", 42, nil, []string{"nested"}}
		_, err := new(Verifier).Verify(t.Context(), rule, i.JWT("s", map[string]any{"groups": groups}), run)
		return err
	}
	require.NoError(t, verify("ops"))
	require.NoError(t, verify("42"))
	for _, want := range []string{"op", "Ops", "nested", "[nested]", "<nil>"} {
		require.ErrorContains(t, verify(want), "a list without", want)
	}
	rule.NameClaim = "groups"
	require.ErrorContains(t, verify("ops"), "single value")
}

func TestARuleThatUsesEmailRefusesAnUnverifiedAddress(t *testing.T) {
	i := logintest.New()
	verify := func(rule *acl.LoginRule, verified any) error {
		signed := i.JWT("s", map[string]any{"email": "a@example.com", "email_verified": verified})
		_, err := new(Verifier).Verify(t.Context(), rule, signed, run)
		return err
	}
	require.NoError(t, verify(i.Rule(), false))
	for _, claim := range []string{"email", "/email"} {
		requires, names := i.Rule(), i.Rule()
		requires.Claims[claim] = "a@example.com"
		names.NameClaim = claim
		for _, rule := range []*acl.LoginRule{requires, names} {
			for _, verified := range []any{true, "true", nil} { // nil omits the claim
				require.NoError(t, verify(rule, verified))
			}
			for _, verified := range []any{false, "false", 0} {
				require.ErrorContains(t, verify(rule, verified), "email_verified")
			}
		}
	}
}

func TestARuleForASharedIssuerMustNameAnOwner(t *testing.T) {
	for _, c := range []struct {
		host, claim, value string
		accepted           bool
	}{
		{gitHub, "ref", "refs/heads/main", false},
		{gitHub, "job_workflow_ref", "acme/ci/.github/workflows/a.yml@refs/heads/main", false},
		{gitHub, "sub", "environment:prod", false},
		{gitHub, "sub", "repo:acme/config:environment:prod", true},
		{gitHub, "sub", "repository_owner:acme", true},
		{gitHub, "repository_owner_id", "1", true},
		{gitHub, "/repository_id", "1", true},
		{gitHub + "/acme", "ref", "refs/heads/main", true}, // the issuer of one enterprise
		{"gitlab.com", "ref_protected", "true", false},
		{"gitlab.com", "namespace_id", "1", true},
		{"gitlab.example.com", "ref_protected", "true", true},
		{"agent.buildkite.com", "pipeline_slug", "deploy", false},
		{"app.terraform.io", "terraform_workspace_name", "prod", false},
		{"accounts.google.com", "email_verified", "true", false},
	} {
		err := CheckRule(&acl.LoginRule{
			Issuer:    "https://" + c.host,
			Claims:    map[string]string{c.claim: c.value},
			NameClaim: "repository",
		})
		require.Equal(t, c.accepted, err == nil, "%v: %v", c, err)
	}
}

func TestTheCacheOfKeys(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		signer := logintest.New()
		cache := newIssuer(func(ctx context.Context) (keySet, error) {
			signer.Requests.Add(1)
			if signer.Down.Load() {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return parseKeys([]byte(signer.Keys()))
		})
		verify := func(signed string) error {
			_, err := cache.verify(t.Context(), signed, run)
			return err
		}
		forged, old := logintest.New().JWT("a", nil), signer.JWT("a", nil)
		require.NoError(t, verify(old))
		signer.Rotate()
		require.NoError(t, verify(old))
		time.Sleep(refreshAfter + time.Second)
		require.ErrorIs(t, verify(old), errSignature, "a withdrawn key")
		signer.Rotate()
		valid := signer.JWT("a", nil)
		require.NoError(t, verify(valid), "a new key")

		signer.Requests.Store(0)
		for range 120 {
			require.ErrorIs(t, verify(forged), errSignature)
			time.Sleep(time.Second / 2)
		}
		require.InDelta(t, 12, signer.Requests.Load(), fetchBurst, "fetches in a minute of forged JWTs")
		require.Error(t, verify(forged))
		signer.Rotate()
		valid = signer.JWT("a", nil)
		require.ErrorIs(t, verify(valid), ErrKeyMayBeNew)
		time.Sleep(FetchEvery)
		require.NoError(t, verify(valid))

		time.Sleep(time.Minute)
		signer.Down.Store(true)
		var forger sync.WaitGroup
		forger.Go(func() { _ = verify(forged) })
		synctest.Wait()
		began := time.Now()
		require.NoError(t, verify(valid))
		require.Zero(t, time.Since(began), "a valid JWT waits for the fetch of a forged one")
		forger.Wait()
		time.Sleep(keepFor / 2)
		require.NoError(t, verify(valid), "a short outage")
		time.Sleep(keepFor / 2)
		require.ErrorIs(t, verify(valid), ErrUnavailable)
		signer.Down.Store(false)
		require.NoError(t, verify(valid))
	})
}

func TestDiscoveryRefusesAFaultyIssuer(t *testing.T) {
	server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch strings.Split(r.URL.Path, "/")[1] {
		case "huge":
			_, _ = w.Write(make([]byte, maxDocument+1))
		case "other":
			fmt.Fprint(w, `{"issuer":"https://example.com"}`)
		case "plain":
			fmt.Fprintf(w, `{"issuer":"https://%s/plain","jwks_uri":"http://%[1]s/keys"}`, r.Host)
		case "moved":
			http.Redirect(w, r, "/other", http.StatusFound)
		default:
			http.Error(w, "confidential", http.StatusForbidden)
		}
	}))
	defer server.Close()
	ca := string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	for from, want := range map[source]string{
		{server.URL + "/huge", ca}:  "too much data",
		{server.URL + "/other", ca}: "describes the issuer",
		{server.URL + "/plain", ca}: "needs an HTTPS URL",
		{server.URL + "/moved", ca}: "status 302",
		{server.URL, ca}:            "status 403",
		{server.URL, ""}:            "certificate",
	} {
		_, err := from.fetch(t.Context())
		require.ErrorContains(t, err, want)
		require.NotContains(t, err.Error(), "confidential")
	}
}

// Whatever changes between the logins of a loop, it replaces only its own tokens.
func TestALoopReplacesItsOwnTokens(t *testing.T) {
	const room = 300
	for name, c := range map[string]struct {
		next func(i uint64) acl.Token
		want int
	}{
		"one JWT": {
			func(uint64) acl.Token { return acl.Token{Name: "a/shop", ClaimsHash: 1, JWTHash: 2} }, maxPerJWT,
		},
		"new JWTs": {
			func(i uint64) acl.Token { return acl.Token{Name: "a/shop", ClaimsHash: 2, JWTHash: i} }, maxPerClaims,
		},
		"new claims": {
			func(i uint64) acl.Token { return acl.Token{Name: "a/job", ClaimsHash: i, JWTHash: i} }, room - 1,
		},
		"new names": {
			func(i uint64) acl.Token { return acl.Token{Name: fmt.Sprint("b/", i), ClaimsHash: i, JWTHash: i} },
			room - 1,
		},
	} {
		edit := acl.NewEditor()
		add := func(token acl.Token) {
			_, token.Hash = acl.NewSecret()
			edit.SetToken(&token)
		}
		add(acl.Token{ID: "healthy", Name: "a/shop", ClaimsHash: 1, JWTHash: 1})
		for i := range acl.MaxTokens - 2*room {
			add(acl.Token{ID: fmt.Sprint("hand", i), Name: "hand"})
		}
		tokens := edit.State()
		others := tokens.TokenCount()
		for i := range uint64(c.want + 20) {
			next := c.next(10 + i)
			next.ID, next.CreateIndex = fmt.Sprint(i), 1+i
			edit = tokens.Edit()
			if int(i) > c.want+5 { // the earlier logins were concurrent, and have exceeded the limit
				for _, id := range Replaced(tokens, &next) {
					edit.DeleteToken(id)
				}
			}
			add(next)
			tokens = edit.State()
		}
		require.Equal(t, c.want, tokens.TokenCount()-others, name)
		require.NotNil(t, tokens.Token("healthy"), name)
		require.Nil(t, tokens.Token("19"), "%s: the oldest go first", name)
	}
}
