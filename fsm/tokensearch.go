package fsm

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"iter"
	"slices"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// tokenIndex saves the entries of one write to the engine from reading all tokens. It only names
// candidates, and their records decide. So a replay, which has no index, gets the same results.
type tokenIndex struct {
	// state has the tokens before the first of the entries; nil in a replay.
	state *acl.State
	// written has the ids of the tokens that may have got a name, a secret or a policy since.
	written []string
}

func (x *tokenIndex) noteWrite(id string) { x.written = append(x.written, id) }

// tokenQuery selects tokens.
type tokenQuery struct {
	is func(*record.AclToken) bool
	// part is contained in the record of each selected token, so a scan need not decode the others.
	part []byte
	// candidates returns at least the selected tokens of a state.
	candidates func(*acl.State) iter.Seq[*acl.Token]
}

// withPolicy makes findToken return the lowest id, which a result may therefore contain.
func withPolicy(name string) tokenQuery {
	return tokenQuery{
		is:         func(t *record.AclToken) bool { return slices.Contains(t.Policies, name) },
		part:       []byte(name),
		candidates: func(s *acl.State) iter.Seq[*acl.Token] { return s.TokensWithPolicy(name) },
	}
}

// withSecret makes findToken return the lowest id, too. Validation has checked the length of hash.
func withSecret(hash []byte) tokenQuery {
	var sum [sha256.Size]byte
	copy(sum[:], hash)
	return tokenQuery{
		is:         func(t *record.AclToken) bool { return bytes.Equal(t.Sha256, hash) },
		part:       hash,
		candidates: func(s *acl.State) iter.Seq[*acl.Token] { return s.TokensWithSecret(sum) },
	}
}

// withName makes findToken return any of the ids, so an entry may depend only on whether there is
// one.
func withName(name string) tokenQuery {
	return tokenQuery{
		is:         func(t *record.AclToken) bool { return t.Name == name },
		part:       []byte(name),
		candidates: func(s *acl.State) iter.Seq[*acl.Token] { return s.TokensNamed(name) },
	}
}

// ofRule selects the tokens of a login rule whose names satisfy named.
func ofRule(rule string, named func(name string) bool) tokenQuery {
	return tokenQuery{
		is:   func(t *record.AclToken) bool { return acl.LoginRuleOf(t.Name) == rule && named(t.Name) },
		part: []byte(acl.LoginPrefix(rule)),
		candidates: func(s *acl.State) iter.Seq[*acl.Token] {
			others := func(t *acl.Token) bool { return !named(t.Name) }
			return slices.Values(slices.DeleteFunc(slices.Collect(s.TokensOfRule(rule)), others))
		},
	}
}

// findToken returns the first result of findTokens; "" if there is none.
func findToken(tx *entryTx, q tokenQuery) (string, error) {
	ids, err := findTokens(tx, q, 1)
	if len(ids) == 0 {
		return "", err
	}
	return ids[0], nil
}

// findTokens returns the sorted ids of up to limit selected tokens.
func findTokens(tx *entryTx, q tokenQuery, limit int) (ids []string, err error) {
	if tx.tokens.state == nil {
		return scanTokens(tx, q, limit)
	}
	check := func(id string) error {
		t := new(record.AclToken)
		found, err := tx.read(keys.ACLTokenKey(id), t)
		if found && q.is(t) {
			ids = append(ids, id)
		}
		return err
	}
	for t := range q.candidates(tx.tokens.state) {
		if err := check(t.ID); err != nil {
			return nil, err
		}
		if len(ids) == limit {
			break
		}
	}
	for _, id := range tx.tokens.written {
		if err := check(id); err != nil {
			return nil, err
		}
	}
	slices.Sort(ids)
	ids = slices.Compact(ids)
	return ids[:min(len(ids), limit)], nil
}

// scanTokens is findTokens without an index.
func scanTokens(tx *entryTx, q tokenQuery, limit int) (ids []string, err error) {
	prefix := keys.ACLTokenKey("")
	err = tx.Scan(prefix, func(key, value []byte) error {
		if !bytes.Contains(value, q.part) {
			return nil
		}
		t := new(record.AclToken)
		if err := keys.DecodeAt(key, value, t); err != nil {
			return err
		}
		if q.is(t) {
			ids = append(ids, string(key[len(prefix):]))
		}
		if len(ids) == limit {
			return mvcc.ErrStop
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("reading tokens: %w", err)
	}
	return ids, nil
}
