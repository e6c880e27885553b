package main

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

func TestATransactionThatRunsNothingFails(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	const refused = `{"compare":[{"key":"k","target":"exists","op":"=","value":false},` +
		`{"key":"k","target":"exists","op":"=","value":true}],"then":[{"op":"set","key":"k","value":"v"}]`
	for _, doc := range []string{refused + `}`, refused + `,"else":[]}`} {
		exitsWithInput(t, doc, "txn -", 1, "nothing was written: compare[1] does not hold")
		o := execute(t, doc, "txn", "-", "--json")
		require.Equal(t, 1, o.code)
		require.Contains(t, o.stdout, `{"succeeded":false,"failed_compare":1,`)
		require.Contains(t, o.stderr, `{"error":`)
		s.Post("/txn", doc).Want(200)
	}
	exitsWithInput(t, refused+`,"else":[{"op":"get","key":"k"}]}`, "txn -", 0, `"else" ran`)
	exits(t, "kv get k", 3, "")
}
