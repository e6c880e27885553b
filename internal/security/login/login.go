// Package login decides whether a JWT satisfies a login rule, and which older tokens the new token
// replaces. Both happen before the proposal, so the state machine needs neither a clock nor the
// network, and no JWT enters the log.
package login

import (
	"bytes"
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/hashicorp/go-hclog"

	"github.com/neogan74/konsul/internal/security/acl"
)

// algorithms has only signatures with public keys. With HMAC, anyone who knows a rule could sign.
var algorithms = []string{
	oidc.RS256, oidc.RS384, oidc.RS512, oidc.PS256, oidc.PS384, oidc.PS512,
	oidc.ES256, oidc.ES384, oidc.ES512, oidc.EdDSA,
}

// uniqueClaims differ between the JWTs of one caller.
var uniqueClaims = []string{"exp", "nbf", "iat", "jti", "auth_time", "nonce", "at_hash", "c_hash"}

// tracedClaims identify a JWT, and the pod or the job that it was issued to. Other claims stay out
// of the audit log, because they may be personal or secret.
var tracedClaims = []string{
	"jti", "exp",
	"/kubernetes.io/pod/name", "/kubernetes.io/pod/uid", "/kubernetes.io/node/name",
	"repository", "run_id", "run_attempt", // GitHub
	"pipeline_id", "job_id", // GitLab and Buildkite
	"terraform_run_id",
}

// ErrUnavailable means that a JWT is neither accepted nor refused, because the keys are missing.
var ErrUnavailable = errors.New("cannot fetch the keys of the issuer")

// ErrKeyMayBeNew refuses a JWT for which the keys were not fetched again, because of the limit on
// fetches. If the JWT has a new key of the issuer, it is accepted after FetchEvery.
var ErrKeyMayBeNew = fmt.Errorf("%w; if the key is new, try again in %v", errSignature, FetchEvery)

// Verifier verifies JWTs, and caches the keys of their issuers. The zero value is ready. It is safe
// for concurrent use, and keeps no goroutine or connection.
type Verifier struct {
	// Log, if not nil, gets the failed fetches. Cached keys hide these from the callers for a
	// while.
	Log hclog.Logger

	mu      sync.Mutex
	issuers map[source]*issuer
}

// WaitFunc calls fetch, which may take a few seconds. Verify returns its error unchanged.
type WaitFunc func(fetch func()) error

// Grant is the result of an accepted JWT.
type Grant struct {
	// Token has no id, secret or expiry yet. Its description is the JWT's subject.
	*acl.Token
	// Claims identify the JWT and its pod or run, for the audit log. Many of these share a subject.
	Claims map[string]string
}

// Verify returns what a rule grants for a JWT.
//
// Anyone can send a JWT, and signatures take CPU time, so the caller must bound concurrent calls.
// Verify waits for the issuer only inside of wait, so that the bound need not count that time.
//
// An error other than ErrUnavailable says why the JWT is refused. The caller may see it: it never
// has the value that the rule requires of a claim in rule.Claims.
func (v *Verifier) Verify(ctx context.Context, rule *acl.LoginRule, jwt string, wait WaitFunc) (*Grant, error) {
	keys := &ruleKeys{verifier: v, rule: rule, wait: wait}
	config := &oidc.Config{ClientID: rule.Audience, SupportedSigningAlgs: algorithms}
	verified, err := oidc.NewVerifier(rule.Issuer, keys, config).Verify(ctx, jwt)
	expired, isExpired := errors.AsType[*oidc.TokenExpiredError](err)
	switch {
	case keys.err != nil:
		return nil, keys.err
	case isExpired && expired.Expiry.IsZero():
		return nil, errors.New(`it lacks the claim "exp"`)
	case err != nil:
		return nil, err
	case verified.Subject == "":
		return nil, errors.New(`it lacks the claim "sub"`)
	}
	var all claims
	if err := verified.Claims(&all); err != nil {
		return nil, err
	}
	if err := cmp.Or(all.checkCase(), all.checkEmail(rule), all.match(rule.Claims)); err != nil {
		return nil, err
	}
	name, err := all.text(rule.NameClaim)
	if err != nil {
		return nil, err
	}
	token := &acl.Token{
		Name: acl.LoginPrefix(rule.Name) + name, Description: verified.Subject, Policies: rule.Policies,
		JWTHash: all.hashWithout(), ClaimsHash: all.hashWithout(uniqueClaims...),
	}
	return &Grant{Token: token, Claims: all.traced()}, nil
}

// ruleKeys is the oidc.KeySet of a rule, for one JWT. It keeps its error, because package oidc
// passes on only the text.
type ruleKeys struct {
	verifier *Verifier
	rule     *acl.LoginRule
	wait     WaitFunc
	err      error
}

func (k *ruleKeys) VerifySignature(ctx context.Context, jwt string) (payload []byte, err error) {
	defer func() { k.err = err }()
	if k.rule.Keys == "" {
		return k.verifier.issuerOf(k.rule).verify(ctx, jwt, k.wait)
	}
	keys, err := parseKeys([]byte(k.rule.Keys))
	if err != nil {
		return nil, err
	}
	return keys.verify(ctx, jwt)
}

// claims is the payload of a JWT.
type claims map[string]any

// UnmarshalJSON keeps the digits of numbers. As float64, two large ids could be equal.
func (c *claims) UnmarshalJSON(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d.Decode((*map[string]any)(c))
}

// checkCase refuses a claim such as "AUD", which package oidc takes for "aud". Some issuers let
// their users add claims.
func (c claims) checkCase() error {
	for name := range c {
		for _, standard := range []string{"iss", "sub", "aud", "exp", "nbf"} {
			if name != standard && strings.EqualFold(name, standard) {
				return fmt.Errorf("its claim %q differs from %q only in case", name, standard)
			}
		}
	}
	return nil
}

// checkEmail refuses an unverified address if the rule relies on it. Some issuers let their users
// enter any address. Others never send email_verified, or send it as a string.
func (c claims) checkEmail(rule *acl.LoginRule) error {
	used := requiredValue(rule, "email") != "" || strings.TrimPrefix(rule.NameClaim, "/") == "email"
	verified, stated := c["email_verified"]
	if used && stated && !hasText(verified, "true") {
		return errors.New(`its claim "email_verified" is not true, and the rule uses "email": ` +
			`verify the address at the issuer`)
	}
	return nil
}

// requiredValue returns the value that a rule requires of a claim, which the rule may also write as
// a JSON pointer; "" = none.
func requiredValue(rule *acl.LoginRule, name string) string {
	return cmp.Or(rule.Claims[name], rule.Claims["/"+name])
}

func (c claims) match(required map[string]string) error {
	for _, name := range slices.Sorted(maps.Keys(required)) {
		if err := c.matchOne(name, required[name]); err != nil {
			return err
		}
	}
	return nil
}

// matchOne accepts a claim that equals want, or that is a list with such an element.
func (c claims) matchOne(name, want string) error {
	if list, isList := c.find(name).([]any); isList {
		if !slices.ContainsFunc(list, func(element any) bool { return hasText(element, want) }) {
			return fmt.Errorf("its claim %q is a list without the value that the rule requires", name)
		}
		return nil
	}
	value, err := c.text(name)
	if err != nil {
		return err
	}
	if value != want {
		return fmt.Errorf("its claim %q is %.200q, and the rule requires another value", name, value)
	}
	return nil
}

// hasText reports whether value is a string, a number or a boolean that is written as want.
func hasText(value any, want string) bool {
	switch value.(type) {
	case string, json.Number, bool:
		return fmt.Sprint(value) == want
	}
	return false
}

// traced returns those of tracedClaims that the JWT has.
func (c claims) traced() map[string]string {
	found := map[string]string{}
	for _, name := range tracedClaims {
		value, err := c.text(name)
		if err == nil {
			found[name] = value
		}
	}
	return found
}

// text returns a claim that is a string, a number or a boolean. The result is not empty.
func (c claims) text(name string) (string, error) {
	value := c.find(name)
	switch value.(type) {
	case []any, map[string]any:
		return "", fmt.Errorf("its claim %q is a list or an object, and a rule needs a single value", name)
	}
	if value == nil || value == "" {
		return "", fmt.Errorf("it lacks the claim %q", name)
	}
	return fmt.Sprint(value), nil
}

var pointerEscapes = strings.NewReplacer("~1", "/", "~0", "~")

// find returns a claim, or nil. A name that begins with a slash is a JSON pointer (RFC 6901).
func (c claims) find(name string) any {
	pointer, isPointer := strings.CutPrefix(name, "/")
	if !isPointer {
		return c[name]
	}
	var value any = map[string]any(c)
	for member := range strings.SplitSeq(pointer, "/") {
		object, _ := value.(map[string]any)
		value = object[pointerEscapes.Replace(member)]
	}
	return value
}

func (c claims) hashWithout(names ...string) uint64 {
	rest := maps.Clone(c)
	for _, name := range names {
		delete(rest, name)
	}
	text, _ := json.Marshal(rest) // it sorts the members, and cannot fail for decoded JSON
	sum := sha256.Sum256(text)
	return binary.BigEndian.Uint64(sum[:])
}
