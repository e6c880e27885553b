package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
)

const lockout = "after this no token may manage tokens and policies: none can be created, changed or deleted. " +
	"To regain access, stop a node and run `konsul acl bootstrap --reset` there"

// managers has the tokens and policies that determine which tokens may manage tokens and policies.
type managers struct {
	tokens []client.Token
	levels map[string]client.Level // of the resource acl, by policy
}

func readManagers(cmd *cobra.Command, c *client.Client) (m managers, err error) {
	m.tokens, err = c.ACL().Tokens(cmd.Context())
	if err != nil {
		return m, err
	}
	rules, err := c.ACL().LoginRules(cmd.Context())
	if err != nil {
		return m, err
	}
	for _, rule := range rules {
		m.setLoginRule(rule.Name, rule.Policies)
	}
	policies, err := c.ACL().Policies(cmd.Context())
	m.levels = make(map[string]client.Level, len(policies))
	for _, p := range policies {
		m.levels[p.Name] = p.Rules.ACL
	}
	return m, err
}

func (m *managers) setPolicies(id string, policies []string) {
	for i := range m.tokens {
		if m.tokens[i].ID == id {
			m.tokens[i].Policies = policies
		}
	}
}

// setLoginRule replaces the tokens of a login rule by one that stands for its future logins.
func (m *managers) setLoginRule(name string, policies []string) {
	prefix := name + "/"
	m.tokens = slices.DeleteFunc(m.tokens, func(t client.Token) bool { return strings.HasPrefix(t.Name, prefix) })
	m.tokens = append(m.tokens, client.Token{Name: prefix, Policies: policies})
}

// none reports whether no token may manage tokens.
func (m *managers) none() bool {
	levelOf := func(policy string) client.Level { return m.levels[policy] }
	return !slices.ContainsFunc(m.tokens, func(t client.Token) bool { return manages(t, levelOf) })
}

// manages reports whether a token may manage tokens. Among its policies deny wins.
func manages(t client.Token, levelOf func(policy string) client.Level) bool {
	has := func(level client.Level) bool {
		return slices.ContainsFunc(t.Policies, func(policy string) bool { return levelOf(policy) == level })
	}
	return has(client.LevelWrite) && !has(client.LevelDeny)
}

// confirmLockout asks whether to continue if no token may manage tokens after a change.
func (f *kvFlags) confirmLockout(cmd *cobra.Command, what string, change func(*managers)) error {
	var m managers
	err := f.run(cmd, what, func(c *client.Client) (err error) {
		m, err = readManagers(cmd, c)
		return err
	})
	if err != nil {
		return err
	}
	change(&m)
	if !m.none() {
		return nil
	}
	if _, noTerminal := keyboard(cmd); noTerminal != nil {
		return usage(cmd, "%s: %s. Add --yes to confirm", what, lockout)
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s: %s.\n", what, lockout)
	return Confirm(cmd, cmd.ErrOrStderr())
}
