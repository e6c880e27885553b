package statecheck

import (
	"cmp"
	"fmt"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Policies and tokens.

// maxTokens bounds the tokens that a node has to keep in memory for a state. Each bootstrap after a
// reset may add a token above the limit.
const maxTokens = 2 * command.MaxTokens

func checkACL(c *checker, _ snapshot.Record, _ []byte, m proto.Message) error {
	all := m.(*record.Acl)
	if all.Policies > command.MaxPolicies || all.Tokens > maxTokens {
		return fmt.Errorf("%d policies and %d tokens, at most %d and %d",
			all.Policies, all.Tokens, command.MaxPolicies, maxTokens)
	}
	if all.LoginRules > acl.MaxLoginRules {
		return fmt.Errorf("%d login rules, at most %d", all.LoginRules, acl.MaxLoginRules)
	}
	c.acl.Policies, c.acl.Tokens, c.acl.LoginRules = all.Policies, all.Tokens, all.LoginRules
	return nil
}

func checkACLPolicy(c *checker, r snapshot.Record, name []byte, m proto.Message) error {
	p := m.(*record.AclPolicy)
	c.acl.Policies--
	set := &command.Acl{Step: command.Acl_SET_POLICY, Id: string(name), Description: p.Description, Rules: p.Rules}
	if err := command.Validate(command.Type_TYPE_ACL, set); err != nil {
		return err
	}
	return cmp.Or(checkAuthor(p.Author), checkIndexes(r, p.CreateIndex, p.ModifyIndex))
}

func checkACLToken(c *checker, r snapshot.Record, id []byte, m proto.Message) error {
	t := m.(*record.AclToken)
	c.acl.Tokens--
	create := &command.Acl{
		Step:        command.Acl_CREATE_TOKEN,
		Id:          string(id),
		Description: t.Description,
		Sha256:      t.Sha256,
		SignInKey:   t.SignInKey,
		Policies:    t.Policies,
	}
	if err := cmp.Or(command.Validate(command.Type_TYPE_ACL, create), command.CheckTokenName(t.Name)); err != nil {
		return err
	}
	switch {
	case len(t.SignedOut) > acl.MaxSignOuts || !slices.IsSorted(t.SignedOut):
		return fmt.Errorf("%d sign-outs, which must be sorted and at most %d", len(t.SignedOut), acl.MaxSignOuts)
	case t.Deadline < 0:
		return fmt.Errorf("invalid deadline %d", t.Deadline)
	case t.Deadline > 0:
		c.take(&c.deadlines.balance, c.item(uint64(t.Deadline), r.Key))
	}
	return cmp.Or(checkAuthor(t.Author), checkIndexes(r, t.CreateIndex, t.ModifyIndex))
}

func checkACLLoginRule(c *checker, r snapshot.Record, name []byte, m proto.Message) error {
	rule := m.(*record.AclLoginRule)
	c.acl.LoginRules--
	set := &command.Acl{
		Step:        command.Acl_SET_LOGIN_RULE,
		Id:          string(name),
		Rules:       rule.Rule,
		Policies:    rule.Policies,
		DeniedNames: rule.DeniedNames,
	}
	if err := command.Validate(command.Type_TYPE_ACL, set); err != nil {
		return err
	}
	return cmp.Or(checkAuthor(rule.Author), checkIndexes(r, rule.ModifyIndex, rule.ModifyIndex))
}

func checkACLRevocations(_ *checker, r snapshot.Record, _ []byte, m proto.Message) error {
	names := m.(*record.AclRevocations).Names
	if len(names) > acl.MaxRevocations {
		return fmt.Errorf("%d revocations, at most %d", len(names), acl.MaxRevocations)
	}
	for _, n := range names {
		if err := checkIndexes(r, n.Index, n.Index); err != nil {
			return err
		}
	}
	return nil
}

func checkAuthor(author string) error {
	if len(author) > acl.MaxNameLen {
		return fmt.Errorf("an author of %d bytes, at most %d", len(author), acl.MaxNameLen)
	}
	return nil
}

func checkRevoked(c *checker, r snapshot.Record, owner []byte, m proto.Message) error {
	l := m.(*record.Lease)
	return cmp.Or(command.CheckTokenName(string(owner)), checkIndexes(r, l.RevokedAt, l.RevokedAt), c.ends(r.Key, l))
}
