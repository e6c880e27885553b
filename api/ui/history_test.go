package ui

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

func TestLargeVersionsComeInShortPages(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	for range 5 {
		s.Put("/kv/k", strings.Repeat("x", 512<<10)).Want(200)
	}
	page := source(s, "/ui/keys/history?key=k")
	require.Equal(t, 3, strings.Count(page, `<h2 id="v`), "2 MiB are four versions, and the last is only compared")
	require.Contains(t, page, "Next page")
}
