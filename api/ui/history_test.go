package ui

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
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

func TestVersionsNeedThePermissionToRead(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	admin, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	setKeys(s, admin, "v", "readable", "listed")
	secret, _ := l.Token(t, `{"keys":{"":"list","readable":"read"}}`, 0)
	cookie := cookieFor(t, s, secret)
	require.Equal(t, 200, s.Get("/ui/keys/history?key=readable", "Cookie", cookie).Status)
	require.Equal(t, 403, s.Get("/ui/keys/history?key=listed", "Cookie", cookie).Status)
}
