package acl

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"
)

// The limits for the number of login rules, for the names that one rule denies, for the tokens that
// one login replaces, and for the lifetime of a login's token.
const (
	MaxLoginRules = 1000
	MaxDenied     = 100
	MaxReplaced   = 16
	MinLifetime   = time.Second
	MaxLifetime   = 24 * time.Hour
)

// LoginRule says which JWTs are exchanged for tokens. wire.LoginRule describes the fields, and
// package login verifies the JWTs.
type LoginRule struct {
	Name        string     `json:"-"`
	ModifyIndex uint64     `json:"-"`
	LastChange  LastChange `json:"-"`
	// DeniedNames has the names, with their LoginPrefix, that get no token. It is stored apart from
	// the JSON, because a change of the JSON revokes all names.
	DeniedNames []string `json:"-"`

	Issuer    string            `json:"issuer"`
	Keys      string            `json:"keys,omitempty"`
	CA        string            `json:"ca,omitempty"`
	Audience  string            `json:"audience"`
	Claims    map[string]string `json:"claims"`
	NameClaim string            `json:"name_claim"`
	Policies  []string          `json:"policies"`
	Lifetime  time.Duration     `json:"lifetime_ns"`
}

// ParseLoginRule reads a rule in its stored form, which is JSON. It does not parse the keys and the
// authorities, because the result must be the same with every version of their libraries.
func ParseLoginRule(text string) (*LoginRule, error) {
	r := new(LoginRule)
	if err := json.Unmarshal([]byte(text), r); err != nil {
		return nil, err
	}
	switch {
	case r.Issuer == "":
		return nil, errors.New(`issuer is missing: set it to the claim "iss" of the JWTs`)
	case r.Audience == "":
		return nil, errors.New(`audience is missing: set it to the claim "aud" of the JWTs`)
	case strings.Contains(r.Issuer+r.Audience, "*"):
		return nil, errors.New("wildcards are not supported: write issuer and audience in full, without *")
	case len(r.Claims) == 0:
		return nil, errors.New(`claims are missing: ` +
			`require at least one, such as "sub", or every user of the issuer could log in`)
	case len(r.Policies) == 0:
		return nil, errors.New("policies are missing: name at least one")
	case r.Lifetime < MinLifetime || r.Lifetime > MaxLifetime:
		return nil, fmt.Errorf("lifetime is %v, must be %v to %v", r.Lifetime, MinLifetime, MaxLifetime)
	}
	for name, value := range r.Claims {
		switch strings.TrimPrefix(name, "/") {
		case "", "iss", "aud", "exp", "nbf", "iat":
			return nil, fmt.Errorf(`the claim %q does not identify a caller: require another one, such as "sub"`, name)
		}
		if value == "" {
			return nil, fmt.Errorf("the claim %q needs a value", name)
		}
		if strings.Contains(value, "*") {
			return nil, fmt.Errorf("the value of the claim %q has a *, but there are no wildcards: "+
				"write the whole value, or require another claim", name)
		}
	}
	return r, nil
}

// LoginPrefix returns the start of the names of a rule's tokens, such as "github/". Neither the
// name of a rule nor that of a hand-made token has a slash. So a login never gets the name of
// another rule's token or of a hand-made one, whatever its claims are.
func LoginPrefix(rule string) string { return rule + "/" }

// LoginRuleOf returns the rule that a token's name comes from; "" for a hand-made token.
func LoginRuleOf(name string) string {
	rule, _, found := strings.Cut(name, "/")
	if !found {
		return ""
	}
	return rule
}
