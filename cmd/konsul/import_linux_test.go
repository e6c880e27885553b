package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/assert"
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

func TestAnImportAsksAndWritesAlthoughTheNodeCountsOnlyTheKeys(t *testing.T) {
	t.Parallel()
	i := newImportTest(t)
	// As a node of the release before, it has no from, and does not say which keys differ.
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		assert.NotContains(t, r.URL.Query(), "from")
		body, err := io.ReadAll(r.Body)
		assert.NoError(t, err)
		keys := i.Post(r.URL.RequestURI(), string(body)).Uint("kv")
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"message":"done","kv":%d,"services":0,"skipped":0}`, keys)
	}))
	defer old.Close()
	args := []string{"import", i.file(flagsDocument(0, 3, "new")), "--http-addr", old.URL}
	code, out := respondingAfter(t, func() { i.wantValues(map[string]int{}) }, "yes", args...)
	require.Zero(t, code, out)
	require.Regexp(t, `(?s)would import 3 keys.*not upgraded.*overwrites.*Continue\?.*imported 3 keys`, out)
	require.NotContains(t, out, "unchanged", "it must not claim that no key is overwritten")
	i.wantValues(map[string]int{"new": 3})
}
