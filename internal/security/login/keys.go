package login

import (
	"bytes"
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/rsa"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/coreos/go-oidc/v3/oidc"
	"github.com/go-jose/go-jose/v4"

	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/pemfile"
)

// maxKeys bounds the keys of an issuer, because a forged JWT is tried with each.
const maxKeys = 64

var (
	errSignature = errors.New("its signature matches no key of the rule's issuer")
	errSecretKey = errors.New("a key is private or symmetric: use only public keys")
)

// CheckRule returns an error if a rule admits all customers of a known shared issuer, or if a node
// could not get keys for it. It does not ask the issuer.
func CheckRule(rule *acl.LoginRule) error {
	if err := checkOwner(rule); err != nil {
		return err
	}
	if rule.Keys == "" {
		_, err := parseAuthorities(rule.CA)
		return errors.Join(checkURL(rule.Issuer), err)
	}
	if rule.CA != "" {
		return errors.New("ca is only for discovery: remove either ca or keys")
	}
	if _, err := parseKeys([]byte(rule.Keys)); err != nil {
		return fmt.Errorf("keys: %w", err)
	}
	return nil
}

// keySet has the public keys of an issuer.
type keySet []crypto.PublicKey

// verify returns the payload of a JWT that one of the keys has signed.
func (keys keySet) verify(ctx context.Context, jwt string) ([]byte, error) {
	static := oidc.StaticKeySet{PublicKeys: keys}
	payload, err := static.VerifySignature(ctx, jwt)
	if err != nil {
		return nil, errSignature
	}
	return payload, nil
}

// parseKeys reads a JSON Web Key Set, or public keys in PEM.
func parseKeys(text []byte) (keySet, error) {
	parse := parsePEM
	if bytes.HasPrefix(bytes.TrimSpace(text), []byte("{")) {
		parse = parseJWKS
	}
	keys, err := parse(text)
	keys = slices.DeleteFunc(keys, unusable)
	switch {
	case err != nil:
		return nil, err
	case len(keys) == 0:
		return nil, errors.New("found no key for signatures: " +
			"use a JSON Web Key Set or PEM with ECDSA, Ed25519, or RSA of 2048 to 8192 bits")
	case len(keys) > maxKeys:
		return nil, fmt.Errorf("found %d keys, at most %d", len(keys), maxKeys)
	}
	return keys, nil
}

func unusable(key crypto.PublicKey) bool {
	switch key := key.(type) {
	case *rsa.PublicKey:
		return key.N.BitLen() < 2048 || key.N.BitLen() > 8192
	case *ecdsa.PublicKey, ed25519.PublicKey:
		return false
	}
	return true
}

func parseJWKS(text []byte) (keys keySet, err error) {
	var set struct{ Keys []json.RawMessage }
	if err := json.Unmarshal(text, &set); err != nil {
		return nil, err
	}
	for _, encoded := range set.Keys {
		var key jose.JSONWebKey
		if err := key.UnmarshalJSON(encoded); err != nil {
			continue // RFC 7517, section 5: a key of an unknown type does not spoil the others
		}
		if !key.IsPublic() {
			return nil, errSecretKey
		}
		if key.Use != "enc" {
			keys = append(keys, key.Key)
		}
	}
	return keys, nil
}

func parsePEM(text []byte) (keys keySet, err error) {
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "PUBLIC KEY" {
			return nil, fmt.Errorf(`found a block %.40q: use only blocks "PUBLIC KEY"`, block.Type)
		}
		key, err := x509.ParsePKIXPublicKey(block.Bytes)
		if err != nil {
			return nil, err
		}
		keys = append(keys, key)
	}
	return keys, nil
}

// parseAuthorities returns nil for "", which means the authorities of the system.
func parseAuthorities(text string) (*x509.CertPool, error) {
	if text == "" {
		return nil, nil
	}
	pool, err := pemfile.Pool([]byte(text))
	if err != nil || strings.Contains(text, "PRIVATE KEY") {
		return nil, errors.New("ca must have certificates in PEM, and no private key")
	}
	return pool, nil
}
