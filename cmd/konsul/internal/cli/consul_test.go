package cli_test

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestHostLeave(t *testing.T) {
	n := newNode(t, map[string]string{"PUT /v1/agent/leave": "200 "})
	t.Setenv("KONSUL_HTTP_ADDR", n.URL)
	run(t, "", "host", "leave").check(t, 0, "the host has left\n")
	require.Len(t, n.asked, 1)

	resolveTo(t, "127.0.0.1", "127.0.0.2")
	t.Setenv("KONSUL_HTTP_ADDR", strings.Replace(n.URL, "127.0.0.1", "konsul.test", 1))
	run(t, "", "host", "leave").check(t, 2, "")
	require.Len(t, n.asked, 1, "a name with two addresses does not say which host leaves")
}

func TestAdviceForARefusalOfAHostAgent(t *testing.T) {
	n := newNode(t, map[string]string{"PUT /v1/agent/reload": "403 Permission denied"})
	t.Setenv("KONSUL_HTTP_ADDR", n.URL)
	const want = "konsul: host reload: Permission denied; " +
		"use --token-file with a management token, or one with hosts: {NAME: write} or agents: {NAME: write}\n"
	require.Equal(t, want, run(t, "", "host", "reload").stderr)
}

func TestAPolicyFromHCL(t *testing.T) {
	n := newNode(t, map[string]string{"PUT /acl/policies/app": "200 " + policy})
	t.Setenv("KONSUL_HTTP_ADDR", n.URL)
	set := run(t, `key_prefix "app" { policy = "list" } mesh = "read"`, "acl", "policy", "set", "--yes", "app", "-")
	set.check(t, 0, "app is set\n")
	require.Contains(t, set.stderr, "warning: mesh")
	require.Equal(t, []string{"", `{"rules":{"keys":{"prefix:app":"read"}}}`}, n.bodies)

	misspelt := run(t, `key_prefx "app" { policy = "deny" }`, "acl", "policy", "set", "app", "-")
	misspelt.check(t, 2, "")
	require.Contains(t, misspelt.stderr, `standard input:1: unknown key "key_prefx"`)
}
