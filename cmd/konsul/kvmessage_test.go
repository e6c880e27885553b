package main

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/testkit"
)

// logsMessage runs a command with -m text, and checks the message of the newest change.
func logsMessage(t *testing.T, s *apitest.Server, stdin, line, text, want string) {
	t.Helper()
	o := execute(t, stdin, append(strings.Fields(line), "-m", text)...)
	require.Zero(t, o.code, "%s: %s", line, o.stderr)
	require.Equal(t, want, s.LastMessage(), line)
}

func TestEveryWriteTakesTheMessageOfACommit(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	session := s.Post("/sessions", "").Want(201).String("id")
	start := s.Put("/kv/job?acquire="+session, "").Want(200).Index()
	t.Setenv("KONSUL_LOCK_KEY", "job")
	t.Setenv("KONSUL_LOCK_INDEX", fmt.Sprint(start))
	const txn = `{"then":[{"op":"add","key":"a/n","delta":1}],"message":"replaced"}`
	for _, c := range []struct{ line, stdin string }{
		{line: "kv put a/n 1"},
		{line: "kv delete a/n"},
		{line: "kv put a/n 1 --cas 0"},
		{line: "kv delete a/n --guard"},
		{line: "kv put a/n 1 --guard"},
		{line: "kv put a/n 2 --acquire " + session},
		{line: "kv put a/n 3 --release " + session},
		{line: "kv delete a/ --prefix"},
		{line: "kv add a/n -1"},
		{line: "kv delete a/ --prefix --guard"},
		{line: "txn -", stdin: txn},
		{line: "txn - --guard", stdin: txn},
		{line: "import -", stdin: `[{"key":"a/n","flags":0,"value":"NQ=="}]`},
		{line: "kv apply --prefix a/ - --yes", stdin: "k: 6"},
		{line: fmt.Sprint("kv rollback --prefix a/ --yes --to ", start)},
	} {
		logsMessage(t, s, c.stdin, c.line, "\r\nrun\t"+c.line+"\r\n\r\nThe body.\r\n", "run "+c.line)
	}
	undo := fmt.Sprint("kv undo --yes ", s.Put("/kv/a/n", "7").Want(200).Index())
	logsMessage(t, s, "", undo, "revert\n\nThe body.", "revert")
}

func TestAnyMessageIsAccepted(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	longest := strings.Repeat("é", wire.MaxMessageLen/2)
	for text, want := range map[string]string{
		"\n":                     "",
		"-5 & 100% + more":       "-5 & 100% + more",
		"a\x1b\u202e\ufeffb\xff": "ab\ufffd",
		longest:                  longest,
		longest + "!":            strings.TrimSuffix(longest, "éé") + "...",
	} {
		logsMessage(t, s, "", "kv put k v", text, want)
	}
}

func TestTheLogShowsOrdinaryTextAsTyped(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	for i, text := range testkit.OrdinaryTexts {
		t.Setenv("KONSUL_AUTHOR", text)
		logsMessage(t, s, "", fmt.Sprintf("kv put k%d v", i), text, text)
		log := execute(t, "", "kv", "log", fmt.Sprint("k", i)).stdout
		require.Contains(t, log, "by "+text+" (unverified)")
		require.Contains(t, log, "    "+text+"\n")
	}
}

func TestAJoinerDoesNotFailAWriteDuringAnUpgrade(t *testing.T) {
	first := &apitest.Cluster{StatusFunc: func() (s cluster.Status) {
		s.Format = logformat.First
		return s
	}}
	s := apitest.Start(t, apitest.Config{}, apitest.NewLocal(t), first)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	for _, c := range []struct{ stdin, line string }{
		{"", "kv put a/k v"}, {"", "kv add a/n 1"}, {"", "kv delete a/k"}, {"", "kv copy a/ b/"},
		{`{"then":[{"op":"set","key":"c","value":""}]}`, "txn -"},
		{"k: v", "kv apply --prefix d/ -"},
		{`{"kv":{"e":""}}`, "import -"},
	} {
		logsMessage(t, s, c.stdin, c.line, "🧑\u200d💻 "+c.line, "🧑💻 "+c.line)
	}
}

func TestAnEarlierNodeThatRefusesAJoinerGetsAdvice(t *testing.T) {
	earlier := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		w.WriteHeader(http.StatusBadRequest)
		fmt.Fprint(w, `{"code":"bad_request","error":"message must be at most 256 bytes of printable UTF-8"}`)
	}))
	defer earlier.Close()
	o := execute(t, "", "kv", "put", "k", "v", "--http-addr", earlier.URL, "-m", "🧑\u200d💻")
	require.Equal(t, 2, o.code)
	require.Contains(t, o.stderr, "upgrade it, or remove the joiners from -m")
}
