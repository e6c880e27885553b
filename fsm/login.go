package fsm

import (
	"fmt"
	"slices"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
)

// Each token of a login comes from the present version of its rule: a change of the rule revokes
// the tokens, and a login that was verified with an earlier version is refused. A change of only
// the denied names spares the tokens of all other names.

func setLoginRule(tx *entryTx, all *record.Acl, m *command.Acl) (*command.Result, error) {
	if res, err := missingPolicy(tx, m); res != nil || err != nil {
		return res, err
	}
	stored, rule := keys.ACLLoginRuleKey(m.Id), new(record.AclLoginRule)
	found, err := tx.read(stored, rule)
	res := resultOf(tx, command.Result_OK)
	switch {
	case err != nil:
		return nil, err
	case rule.Rule == m.Rules && slices.Equal(rule.DeniedNames, m.DeniedNames):
		// A deployment that sets all its rules must not end their locks.
		res.ModifyIndex = rule.ModifyIndex
		return res, nil
	case rule.Rule == m.Rules:
		err = revokeDenied(tx, all, m, rule.DeniedNames)
	case found:
		err = revokeLogins(tx, all, m.Id)
	case all.LoginRules >= acl.MaxLoginRules:
		return limited(tx, acl.MaxLoginRules), nil
	default:
		all.LoginRules++
		err = setRecord(tx, keys.ACLKey(), all)
	}
	if err != nil {
		return nil, err
	}
	res.ModifyIndex = tx.Index()
	return res, setRecord(tx, stored, &record.AclLoginRule{
		Rule: m.Rules, Policies: m.Policies, DeniedNames: m.DeniedNames,
		ModifyIndex: tx.Index(), Time: tx.stamp.Wall, Author: tx.author,
	})
}

func deleteLoginRule(tx *entryTx, all *record.Acl, name string) (*command.Result, error) {
	stored := keys.ACLLoginRuleKey(name)
	found, err := tx.read(stored, new(record.AclLoginRule))
	if err != nil {
		return nil, err
	}
	if !found {
		return refuseACL(tx, command.Result_ACL_NOT_FOUND, name)
	}
	if err := revokeLogins(tx, all, name); err != nil {
		return nil, err
	}
	tx.Delete(stored)
	all.LoginRules--
	return resultOf(tx, command.Result_OK), setRecord(tx, keys.ACLKey(), all)
}

// revokeLogins removes the tokens of a rule, and marks all its names as revoked.
func revokeLogins(tx *entryTx, all *record.Acl, rule string) error {
	ids, err := findTokens(tx, ofRule(rule, func(string) bool { return true }), command.MaxTokens)
	if err != nil {
		return err
	}
	if err := removeTokens(tx, all, ids); err != nil {
		return err
	}
	return markRevoked(tx, acl.LoginPrefix(rule))
}

// revokeDenied removes the tokens of the names that m adds to the denied names of its rule, and
// marks these names as revoked. A name without a token may still have sessions.
func revokeDenied(tx *entryTx, all *record.Acl, m *command.Acl, before []string) error {
	added := map[string]bool{}
	for _, name := range m.DeniedNames {
		if slices.Contains(before, name) {
			continue
		}
		added[name] = true
		if err := markRevoked(tx, name); err != nil {
			return err
		}
	}
	isAdded := func(name string) bool { return added[name] }
	ids, err := findTokens(tx, ofRule(m.Id, isAdded), command.MaxTokens)
	if err != nil {
		return err
	}
	return removeTokens(tx, all, ids)
}

// login creates the token for a JWT that the proposer has verified. The denial of a name also
// raises the rule's modify index, so a login that was verified just before it is refused.
//
// The token's name begins with "<rule>/", so it cannot own the sessions of another rule or of a
// hand-made token.
func login(tx *entryTx, all *record.Acl, m *command.Acl) (*command.Result, error) {
	name, rule := acl.LoginRuleOf(m.Name), new(record.AclLoginRule)
	found, err := tx.read(keys.ACLLoginRuleKey(name), rule)
	if err != nil {
		return nil, err
	}
	if !found || rule.ModifyIndex != m.RuleIndex {
		return refuseACL(tx, command.Result_ACL_NOT_FOUND, name)
	}
	if err := removeTokens(tx, all, m.Replaces); err != nil {
		return nil, err
	}
	res, err := createToken(tx, all, m)
	if res.GetCode() != command.Result_OK {
		tx.Rollback()
	}
	return res, err
}

func removeTokens(tx *entryTx, all *record.Acl, ids []string) error {
	for _, id := range ids {
		if _, err := removeToken(tx, all, id); err != nil {
			return err
		}
	}
	return nil
}

// ruleWithPolicy returns the name of the first rule that gives a policy; "" if there is none.
func ruleWithPolicy(tx *entryTx, policy string) (name string, err error) {
	prefix := keys.ACLLoginRuleKey("")
	err = tx.Scan(prefix, func(key, value []byte) error {
		rule := new(record.AclLoginRule)
		err := keys.DecodeAt(key, value, rule)
		if name == "" && slices.Contains(rule.Policies, policy) {
			name = string(key[len(prefix):])
		}
		return err
	})
	if err != nil {
		return "", fmt.Errorf("reading login rules: %w", err)
	}
	return name, nil
}
