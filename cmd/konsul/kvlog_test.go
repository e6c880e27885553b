package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/service"
)

func TestKVLog(t *testing.T) {
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	admin, _ := l.Token(t, `{"acl":"write"}`, 0)
	reader, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
	token := s.Post("/acl/tokens", `{"id":"ci","description":"the pipeline","policies":["management"]}`, "X-Konsul-Token", admin).Want(201)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	t.Setenv("KONSUL_TOKEN", token.String("secret"))
	exits(t, "kv log", 0, "no changes found")
	exits(t, "kv put app/a first", 0, "")
	exits(t, "kv put app/a second", 0, "")
	exits(t, "kv put app/\x1b\xff third", 0, "")
	require.Equal(t, "app/a\n", exits(t, "kv list --contains P/A", 0, ""))

	require.NotContains(t, exits(t, "kv log app/", 0, "ci (the pipeline)  updated  app/a\n"), "second")
	exits(t, "kv log --diff", 0, "updated  app/a\n  -first\n  +second\n")
	exits(t, "kv log --json", 0, `"kind":"created","key":"YXBwLxv/","key_encoding":"base64"`)
	exits(t, "kv log --json --diff", 2, "exclude each other")

	require.NoError(t, l.DB.MakeDurable(t.Context(), l.Published()))
	l.DB.DropHistory()
	l.DB.AdvanceFloor(l.Published())
	exits(t, "kv delete app/ --prefix", 0, "")
	t.Setenv("KONSUL_TOKEN", reader)
	exits(t, "kv log", 0, `ci      deleted  "app/\x1b\xff"`)
	newest := exits(t, "kv log --limit 1", 0, fmt.Sprint("skip them with --after ", l.Published()))
	require.NotContains(t, newest, "history")
	all := exits(t, "kv log --diff", 0, fmt.Sprint("the history is complete after index ", l.DB.Floor()))
	require.Contains(t, all, "deleted  app/a\n  -second\n")
	require.Contains(t, all, "  +third\n")
	require.Contains(t, all, "updated  app/a\n  the history no longer has")
}
