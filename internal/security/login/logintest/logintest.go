// Package logintest has an issuer of JWTs for tests.
package logintest

import (
	"crypto/ed25519"
	"crypto/rand"
	"encoding/json"
	"encoding/pem"
	"maps"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"

	"github.com/neogan74/konsul/internal/security/acl"
)

// Issuer signs JWTs. It is safe for concurrent use.
type Issuer struct {
	// Down makes the server respond with 503. Requests counts its requests.
	Down     atomic.Bool
	Requests atomic.Int64

	url, ca string
	key     atomic.Pointer[ed25519.PrivateKey]
}

// New returns an issuer without a server. Its rules have static keys.
func New() *Issuer {
	i := &Issuer{url: "https://issuer.example"}
	i.Rotate()
	return i
}

// Start returns an issuer that serves its keys over HTTPS until the test ends. Its rules use
// discovery.
func Start(t testing.TB) *Issuer {
	t.Helper()
	i := New()
	server := httptest.NewTLSServer(http.HandlerFunc(i.serve))
	t.Cleanup(server.Close)
	i.url = server.URL
	i.ca = string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw}))
	return i
}

func (i *Issuer) serve(w http.ResponseWriter, r *http.Request) {
	i.Requests.Add(1)
	switch {
	case i.Down.Load():
		w.WriteHeader(http.StatusServiceUnavailable)
	case r.URL.Path == "/keys":
		_, _ = w.Write([]byte(i.Keys()))
	default:
		_ = json.NewEncoder(w).Encode(map[string]string{"issuer": i.url, "jwks_uri": i.url + "/keys"})
	}
}

// Rotate replaces the key, and withdraws the old one.
func (i *Issuer) Rotate() {
	_, key, _ := ed25519.GenerateKey(nil) // crypto/rand never fails
	i.key.Store(&key)
}

// Keys returns the public key as a JSON Web Key Set.
func (i *Issuer) Keys() string {
	return string(must(json.Marshal(jose.JSONWebKeySet{Keys: []jose.JSONWebKey{{Key: i.key.Load().Public()}}})))
}

// Rule returns a rule that accepts the issuer's JWTs. It requires the claim "team".
func (i *Issuer) Rule() *acl.LoginRule {
	rule := &acl.LoginRule{
		Name:      "r",
		Issuer:    i.url,
		CA:        i.ca,
		Audience:  "konsul",
		Claims:    map[string]string{"team": "shop"},
		NameClaim: "sub",
	}
	if i.ca == "" {
		rule.Keys = i.Keys()
	}
	return rule
}

// JWT returns a new JWT that is valid for an hour. changes replace its claims; nil removes one.
func (i *Issuer) JWT(subject string, changes map[string]any) string {
	expiry := jwt.NewNumericDate(time.Now().Add(time.Hour))
	claims := map[string]any{
		"iss": i.url, "aud": "konsul", "sub": subject, "team": "shop", "exp": expiry, "jti": rand.Text(),
	}
	maps.Copy(claims, changes)
	maps.DeleteFunc(claims, func(_ string, value any) bool { return value == nil })
	signer := must(jose.NewSigner(jose.SigningKey{Algorithm: jose.EdDSA, Key: *i.key.Load()}, nil))
	return must(jwt.Signed(signer).Claims(claims).Serialize())
}

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
