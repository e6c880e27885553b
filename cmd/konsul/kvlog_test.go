package main

import (
	"crypto/rand"
	"fmt"
	"strings"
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
	token := s.Post("/acl/tokens", `{"id":"ci","name":"pipeline","policies":["management"]}`, "X-Konsul-Token",
		admin).Want(201)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	t.Setenv("KONSUL_TOKEN", token.String("secret"))
	exits(t, "kv log", 0, "no changes found")
	exits(t, "kv put app/a first", 0, "")
	exits(t, "kv put app/a second", 0, "")
	exits(t, "kv put app/\x1b\xff third", 0, "")
	require.Equal(t, "app/a\n", exits(t, "kv list --contains P/A", 0, ""))

	require.NotContains(t, exits(t, "kv log app/", 0, "pipeline\nupdated app/a\n"), "second")
	exits(t, "kv log --diff", 0, "updated app/a\n  -first\n  +second\n")
	exits(t, "kv log --json", 0, `"kind":"created","key":"YXBwLxv/","key_encoding":"base64"`)
	exits(t, "kv log --json --diff", 2, "exclude each other")

	exits(t, "kv log --author pipeline", 0, "app/a")
	exits(t, "kv log --author pipe", 0, "no changes found")

	dropped := l.DropHistory()
	exits(t, "kv delete app/ --prefix", 0, "")
	t.Setenv("KONSUL_TOKEN", reader)
	exits(t, "kv log", 0, `deleted "app/\x1b\xff"`)
	newest := exits(t, "kv log --limit 1", 0, fmt.Sprint("continue with --at ", l.Published()-1))
	require.NotContains(t, newest, "history")
	all := exits(t, "kv log --diff", 0, fmt.Sprint("the history is complete after index ", dropped))
	require.Contains(t, all, "deleted app/a\n  -second\n")
	require.Contains(t, all, "  +third\n")
	require.Regexp(t, fmt.Sprintf(`-second\n\nevent %d .*\ndropped the whole history\n\nchange `, dropped), all)
	require.Contains(t, all, "updated app/a\n  the history no longer has")
}

// setAll gives keys one value in a transaction, and returns its index.
func setAll(s *apitest.Server, value string, keys ...string) uint64 {
	var ops []string
	for _, key := range keys {
		ops = append(ops, fmt.Sprintf(`{"op":"set","key":%q,"value":%q}`, key, value))
	}
	return s.Post("/txn", `{"then":[`+strings.Join(ops, ",")+`]}`).Want(200).Index()
}

func TestAPlainLogShowsAChangeAmongBackgroundWrites(t *testing.T) {
	for name, write := range map[string]func(s *apitest.Server, i int){
		"TTL": func(s *apitest.Server, i int) {
			s.Put(fmt.Sprint("/kv/app/alive", i, "?ttl=1h"), "").Want(200)
		},
		"counter":       func(s *apitest.Server, _ int) { s.Post("/add?delta=1&key=app/count", "").Want(200) },
		"one key":       func(s *apitest.Server, _ int) { setAll(s, rand.Text(), "app/shard1") },
		"numbered keys": func(s *apitest.Server, i int) { setAll(s, rand.Text(), fmt.Sprint("app/shard", i%50)) },
		"named keys":    func(s *apitest.Server, i int) { setAll(s, rand.Text(), "app/k"+strings.Repeat("x", i%50)) },
		"transaction":   func(s *apitest.Server, _ int) { setAll(s, rand.Text(), "app/x", "app/y") },
		"batches": func(s *apitest.Server, i int) {
			setAll(s, rand.Text(), "app/a"+strings.Repeat("x", i%23), "app/b"+strings.Repeat("x", i%29))
		},
		"new numbers": func(s *apitest.Server, i int) { setAll(s, rand.Text(), fmt.Sprint("app/shard", 100+i)) },
		"new ids": func(s *apitest.Server, i int) {
			setAll(s, rand.Text(), fmt.Sprintf("jobs/%08x-%04x", i*1000003, i))
		},
	} {
		t.Run(name, func(t *testing.T) {
			s, _ := apitest.StartLocal(t)
			t.Setenv("KONSUL_HTTP_ADDR", s.URL)
			setAll(s, "good", "app/shard77")
			bad := setAll(s, "bad", "app/shard77")
			for i := range 1100 {
				write(s, i)
			}
			log := exits(t, "kv log --limit 5", 0, "--all shows them")
			require.Regexp(t, fmt.Sprintf("change %d .*\nupdated app/shard77\n", bad), log)
			require.Equal(t, 20, strings.Count(exits(t, "kv log --all", 0, "--at"), "change "))
		})
	}
}

func TestKVShow(t *testing.T) {
	s, l := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	setAll(s, "good", "a", "ab")
	bad := setAll(s, "bad", "a", "ab", "c", "d", "e", "f", "g")
	show := fmt.Sprint("kv show ", bad)
	exits(t, "kv log --limit 1", 0, "created e\nand 2 more keys\n")
	require.NotContains(t, exits(t, "kv log --key a", 0, "updated a\n"), " ab")
	require.Equal(t, 7, strings.Count(exits(t, show, 0, fmt.Sprint("konsul kv undo ", bad)), "+bad"))
	require.Equal(t, 1, strings.Count(exits(t, show+" a", 0, "-good"), "+bad"))
	require.Equal(t, 7, strings.Count(exits(t, show+" --json", 0, `"value":"good"`), "\n"))
	exits(t, show+" a z", 3, "has not changed z")
	exits(t, fmt.Sprint("kv show ", setAll(s, "bad", "a")), 0, "the same as before")
	exits(t, fmt.Sprint("kv show ", s.Post("/sessions", `{"ttl":"1m"}`).Index()), 3, "has not changed any key")
	exits(t, "kv show 9999", 2, "newest")
	exits(t, "kv show HEAD", 2, "not the index of a change")

	for batch := range 25 {
		keys := make([]string, 50)
		for i := range keys {
			keys[i] = fmt.Sprint("many/", batch, "/", i)
		}
		setAll(s, "v", keys...)
	}
	large := s.Delete("/kv?prefix=many/").Want(200).Index() // more than a page of a diff
	require.Equal(t, 1250, strings.Count(exits(t, fmt.Sprint("kv show ", large), 0, ""), "deleted many/"))

	l.DropHistory()
	exits(t, show, 1, "no longer has")
	exits(t, fmt.Sprint("kv log --at ", bad), 0, "(before the history)")
}

func TestTheLogMarksEachUndo(t *testing.T) {
	s, l := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	setAll(s, "good", "k")
	setAll(s, "bad", "k")
	for range 12 {
		exits(t, fmt.Sprint("kv undo --yes ", l.Published()), 0, "")
	}
	last := l.Published()
	require.Equal(t, 12, strings.Count(exits(t, "kv log", 0, ""), "undo of"))
	exits(t, fmt.Sprint("kv show ", last), 0, fmt.Sprint("undo of ", last-1))
	require.Contains(t, string(s.Get("/changes?key=k").Body), fmt.Sprint(`"undoes":`, last-1))
}

func TestCommandsCarryAMessage(t *testing.T) {
	s, l := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	session := s.Post("/sessions", `{"ttl":"1m"}`).String("id")
	t.Setenv("KONSUL_LOCK_KEY", "lock")
	t.Setenv("KONSUL_LOCK_INDEX", fmt.Sprint(s.Put("/kv/lock?acquire="+session, "").Index()))
	const txn = `{"then":[{"op":"set","key":"a/k","value":"1"}],"message":"in-file"}`
	exitsWithInput(t, txn, "txn -", 0, "")
	exitsWithInput(t, strings.Replace(txn, "1", "3", 1), "txn - --guard -m guarded", 0, "")
	exitsWithInput(t, "k: 2", "kv apply --prefix a/ - --message deploy", 0, "")
	exits(t, fmt.Sprint("kv rollback --prefix a/ -m revert --to ", l.Published()-1), 0, "")
	for _, line := range []string{"kv log", "kv log --diff", "kv log --json", "kv log --key a/k"} {
		require.Regexp(t, "(?s)revert.*deploy.*guarded.*in-file", exits(t, line, 0, ""), line)
	}
}
