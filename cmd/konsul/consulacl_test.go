package main

import (
	"cmp"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/server/servertest"
)

func TestMovingTokens(t *testing.T) {
	responses := map[string]string{
		"/v1/acl/token/self": `{"AccessorID":"root"}`,
		"/v1/acl/tokens":     `[{"AccessorID":"web","SecretID":"s3cret","Policies":[{"ID":"1"}]}]`,
		"/v1/acl/policies":   `[{"ID":"1","Name":"app"},{"ID":"2","Name":"team"}]`,
		"/v1/acl/policy/1":   `{"Rules":"key_prefix app { policy = \"write\" } mesh = \"read\""}`,
		"/v1/acl/policy/2":   `{"Rules":"namespace team {}"}`,
	}
	from := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Consul-Index", "7")
		_, _ = io.WriteString(w, cmp.Or(responses[r.URL.Path], "null"))
	}))
	defer from.Close()
	t.Setenv("CONSUL_HTTP_TOKEN", "s3cret-of-root")
	t.Setenv("KONSUL_HTTP_ADDR", servertest.New(t).Addr())
	konsul := func(status int, args ...string) string {
		t.Helper()
		code, stdout, stderr := command(t, nil, args...)
		require.Equal(t, status, code, "%s%s", stdout, stderr)
		require.NotContains(t, stdout+stderr, "s3cret")
		return stdout
	}
	t.Setenv("KONSUL_TOKEN", strings.TrimSpace(konsul(0, "acl", "bootstrap")))
	konsul(2, "import", "file.json", "--with-acl")
	konsul(0, "import", "--from-consul", from.URL)

	report := konsul(1, "import", "--from-consul", from.URL, "--with-acl",
		"--state", filepath.Join(t.TempDir(), "copied.json"))
	require.Regexp(t, `^1 cannot be copied:
  policy team: .*
1 to check in the ACLs:
  DNS: .*
copied 0 keys, 0 are unchanged
copied 1 policy, 0 are unchanged
copied 1 token, 0 are unchanged
no action needed: 1 ACL rule has no effect`, report)
	t.Setenv("KONSUL_TOKEN", "s3cret")
	konsul(0, "acl", "check", "keys", "apple", "write")
	konsul(1, "acl", "check", "keys", "pear", "read")
}
