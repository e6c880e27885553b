package command_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/acl"
)

const loginRule = `{"issuer":"https://i","audience":"a","claims":{"team":"shop"},` +
	`"name_claim":"sub","policies":["app"],"lifetime_ns":1000000000}`

func TestNamesAndLoginRules(t *testing.T) {
	token := func(name string) *command.Acl {
		return &command.Acl{Step: command.Acl_CREATE_TOKEN, Id: "t", Name: name, Sha256: make([]byte, 32)}
	}
	login := func(name string, replaces ...string) *command.Acl {
		return &command.Acl{Step: command.Acl_LOGIN, Id: "t", Name: name, Sha256: make([]byte, 32), Replaces: replaces}
	}
	rule := func(name, text, policy string) *command.Acl {
		return &command.Acl{Step: command.Acl_SET_LOGIN_RULE, Id: name, Rules: text, Policies: []string{policy}}
	}
	longest := "r/" + strings.Repeat("n", acl.MaxNameLen-2)
	most := slices.Repeat([]string{"old"}, acl.MaxReplaced)
	for _, m := range []*command.Acl{
		token(""), token("alice@example.com"), login("ci/repo:acme/shop:ref:refs/heads/main"), login(longest, most...),
		rule("ci", loginRule, "app"),
	} {
		assert.NoError(t, command.Validate(command.Type_TYPE_ACL, m), "%v", m)
	}
	for name, m := range map[string]*command.Acl{
		"a token with the name of a login": token("ci/shop"),
		"a name that ends with a space":    token("shop "),
		"a token like a stated name":       token("shop (unverified)"),
		"a login like a stated name":       login("ci/shop (unverified)"),
		"a name of two lines":              login("ci/a\nb"),
		"a name too long":                  login(longest + "n"),
		"a login with a hand-made name":    login("shop"),
		"too many replaced tokens":         login("ci/shop", append(most, "more")...),
		"a replaced token without an id":   login("ci/shop", ""),
		"a rule with the cluster's name":   rule("Konsul", loginRule, "app"),
		"a rule within another":            rule("ci/shop", loginRule, "app"),
		"a rule with other policies":       rule("ci", loginRule, "other"),
		"a rule that requires nothing":     rule("ci", `{"policies":["app"]}`, "app"),
		"a rule too long":                  rule("ci", loginRule+strings.Repeat(" ", command.MaxRulesBytes), "app"),
	} {
		assert.Error(t, command.Validate(command.Type_TYPE_ACL, m), name)
	}
	assert.Error(t,
		command.Validate(command.Type_TYPE_SESSION_DESTROY, &command.SessionDestroy{Id: "s", Author: "alice"}))
}

func TestTheLeaderRefusesAnInvalidStatedName(t *testing.T) {
	entry, err := command.Encode(&command.Header{Operator: true, StatedName: "a b"}, command.Type_TYPE_TXN,
		&command.Txn{})
	assert.NoError(t, err)
	forged := strings.Replace(string(entry), "a b", "a\nb", 1)
	assert.ErrorContains(t, command.CheckEntry([]byte(forged), logformat.Newest), "stated name")
}
