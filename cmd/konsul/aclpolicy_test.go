package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

// managedNode points the commands at a new node, with its first token.
func managedNode(t *testing.T) {
	t.Helper()
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	t.Setenv("KONSUL_TOKEN", s.Post("/acl/bootstrap", "").Want(201).String("secret"))
}

func TestThePrintedOldRulesRestoreAPolicy(t *testing.T) {
	managedNode(t)
	const rules = `{keys: {checkout/: read, "007": deny, "": list}, sessions: write}`
	for range 2 { // neither a new nor an equal policy has old rules
		require.Equal(t, "shop is set\n", exitsWithInput(t, rules, "acl policy set shop - --description a=b", 0, ""))
	}
	want := exits(t, "acl policy get shop", 0, "checkout/")

	replaced := execute(t, "keys: {billing/: read}", "acl", "policy", "set", "shop", "-")
	require.Contains(t, replaced.stderr, `# description: "a=b"`)
	exitsWithInput(t, replaced.stderr,
		"acl policy set shop - --json", 0, `"previous":{"name":"shop","rules":{"keys":{"billing/"`)
	exits(t, "acl policy get shop", 0, want)

	deleted := execute(t, "", "acl", "policy", "delete", "shop")
	exits(t, "acl policy get shop", 3, "")
	exitsWithInput(t, deleted.stderr, "acl policy set shop -", 0, "")
	exits(t, "acl policy get shop", 0, want)

	exits(t, "acl policy list", 0, "Z by bootstrap")
	exits(t, "acl token list", 0, "Z by bootstrap")
	require.NotContains(t, exits(t, "acl policy delete management", 2, "built in"), "old rules")
}
