package main

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
)

func TestKVLog(t *testing.T) {
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	admin, _ := l.Token(t, `{"acl":"write"}`, 0)
	reader, _ := l.Token(t, `{"keys":{"":"read"}}`, 0)
	token := s.Post("/acl/tokens", `{"id":"ci","name":"pipeline","policies":["management"]}`, "X-Konsul-Token", admin).Want(201)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	t.Setenv("KONSUL_TOKEN", token.String("secret"))
	exits(t, "kv log", 0, "no changes found")
	exits(t, "kv put app/a first", 0, "")
	exits(t, "kv put app/a second", 0, "")
	exits(t, "kv put app/\x1b\xff third", 0, "")
	require.Equal(t, "app/a\n", exits(t, "kv list --contains P/A", 0, ""))

	require.NotContains(t, exits(t, "kv log app/", 0, "pipeline  updated  app/a\n"), "second")
	exits(t, "kv log --diff", 0, "updated  app/a\n  -first\n  +second\n")
	exits(t, "kv log --json", 0, `"kind":"created","key":"YXBwLxv/","key_encoding":"base64"`)
	exits(t, "kv log --json --diff", 2, "exclude each other")

	dropped := l.DropHistory()
	exits(t, "kv delete app/ --prefix", 0, "")
	t.Setenv("KONSUL_TOKEN", reader)
	exits(t, "kv log", 0, `pipeline  deleted  "app/\x1b\xff"`)
	newest := exits(t, "kv log --limit 1", 0, fmt.Sprint("skip them with --after ", l.Published()))
	require.NotContains(t, newest, "history")
	all := exits(t, "kv log --diff", 0, fmt.Sprint("the history is complete after index ", dropped))
	require.Contains(t, all, "deleted  app/a\n  -second\n")
	require.Contains(t, all, "  +third\n")
	require.Contains(t, all, "updated  app/a\n  the history no longer has")
}

func TestCommandsCarryAMessage(t *testing.T) {
	s, l := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	session := s.Post("/sessions", `{"ttl":"1m"}`).String("id")
	t.Setenv("KONSUL_LOCK_KEY", "lock")
	t.Setenv("KONSUL_LOCK_INDEX", fmt.Sprint(s.Put("/kv/lock?acquire="+session, "").Index()))
	const txn = `{"then":[{"op":"set","key":"a/k","value":"1"}],"message":"in-file"}`
	exitsWithInput(t, txn, "txn -", 0, "")
	exitsWithInput(t, txn, "txn - --guard -m guarded", 0, "")
	exitsWithInput(t, "k: 2", "kv apply --prefix a/ - --message deploy", 0, "")
	exits(t, fmt.Sprint("kv rollback --prefix a/ -m revert --to ", l.Published()-1), 0, "")
	for _, line := range []string{"kv log", "kv log --diff", "kv log --json", "kv history a/k"} {
		require.Regexp(t, "(?s)revert.*deploy.*guarded.*in-file", exits(t, line, 0, ""), line)
	}
}
