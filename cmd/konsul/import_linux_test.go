package main

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAnImportAsksAndKeepsAWriteDuringItsPrompt(t *testing.T) {
	t.Parallel()
	i := newImportTest(t)
	i.Post("/import", flagsDocument(2998, 3000, "new")).Want(200)
	args := []string{"import", i.file(flagsDocument(0, 3000, "new")), "--http-addr", i.URL}
	code, out := responding(t, "no", args...)
	require.Equal(t, 1, code)
	require.Contains(t, out, "would create 2998 keys, overwrite 0 and leave 2 unchanged")

	for _, key := range []string{"flags/02900", "flags/02999"} { // one differs, and one was equal
		code, out = respondingAfter(t, func() { i.Put("/kv/"+key, "theirs").Want(200) }, "yes", args...)
		require.Equal(t, 1, code)
		require.Regexp(t, `(?s)no key is written.*`+key, out)
	}
	i.wantValues(map[string]int{"new": 1, "theirs": 2})

	code, out = respondingAfter(t, func() { i.Put("/kv/other", "theirs").Want(200) }, "yes", args...)
	require.Zero(t, code, out)
	i.wantValues(map[string]int{"new": 3000, "theirs": 1})
}
