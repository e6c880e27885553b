package main

import (
	"encoding/json"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestLoginCommands(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir(), "--acl-enabled",
		"--tls-cluster-key-file="+tempFile(t, encryption.NewKeyLine()))
	defer n.stop()
	konsul := func(line string, wantCode int, want string) string {
		t.Helper()
		code, out, errs := command(t, nil, append(strings.Fields(line), "--http-addr", n.url)...)
		require.Equal(t, wantCode, code, errs)
		require.Regexp(t, want, out+errs)
		return out
	}
	issuer := logintest.New()
	rule := func(policy string) string {
		text, err := json.Marshal(apitest.LoginRule(issuer, policy))
		require.NoError(t, err)
		return tempFile(t, string(text))
	}
	admin := " --token-file " + firstToken(t, n)
	job := " --login-rule ci --jwt-file " + tempFile(t, issuer.JWT("job", nil))
	forged := " --login-rule ci --jwt-file " + tempFile(t, logintest.New().JWT("job", nil))
	saved := filepath.Join(t.TempDir(), "token")

	konsul("acl token create --name shop --policy read-only --json"+admin, 0, `"name":"shop"`)
	konsul("acl login-rule set ci "+tempFile(t, "claim: {a: b}")+admin, 2, `unknown field "claim"`)
	konsul("acl login-rule set ci "+rule("read-only")+admin, 0, "ci is set")
	printed := konsul("acl login-rule get ci"+admin, 0, "audience: konsul")
	konsul("acl login-rule set ci "+tempFile(t, printed)+admin, 0, "ci is set")
	konsul("acl login-rule list"+admin, 0, "ci +https://issuer.example +read-only +1h")
	konsul("acl login-rule get none"+admin, 3, "login-rule list")

	konsul("kv get k"+forged, 1, `logging in: .*check the JWT file`)
	konsul("acl login"+forged, 1, "check the JWT file")
	konsul("kv get k --login-rule ci", 2, "--jwt-file")
	konsul("kv get k"+job+admin, 2, "excludes")
	konsul("acl login --out "+saved+job, 0, "The secret")
	konsul("acl self --token-file "+saved, 0, "ci/job")
	konsul("acl logout --token-file "+saved, 0, "is revoked")
	konsul("acl self --token-file "+saved, 1, "--token-file")
	konsul("acl logout"+job, 2, "--token-file")

	konsul("acl logout"+admin, 1, "not from a login.*acl token delete")
	konsul("acl login-rule set ci "+rule("management")+admin, 0, "its tokens are revoked")
	var self struct{ ID string }
	require.NoError(t, json.Unmarshal([]byte(konsul("acl self --json"+admin, 0, "")), &self))
	konsul("acl token delete "+self.ID+admin, 0, "")
	konsul("session create"+job, 0, "")
	konsul("session list"+job, 0, "(?s)OWNER.*ci/job")
	konsul("acl login-rule set ci "+rule("read-only")+job, 2, "no token may manage")
	konsul("acl login-rule delete ci"+job, 2, "no token may manage")
	konsul("acl login-rule delete ci --yes"+job, 0, "its tokens are revoked")
}
