package main

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

// exits runs a command, checks its exit status and a part of its output, and returns the output.
func exits(t *testing.T, line string, code int, text string) string {
	t.Helper()
	return exitsWithInput(t, "", line, code, text)
}

func exitsWithInput(t *testing.T, stdin, line string, code int, text string) string {
	t.Helper()
	o := execute(t, stdin, strings.Fields(line)...)
	output := o.stdout + o.stderr
	require.Equal(t, code, o.code, "%s %s: %s", line, stdin, output)
	require.Contains(t, output, text, "%s %s", line, stdin)
	return output
}

func TestKVAdd(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	require.Equal(t, "-5\n", exits(t, "kv add n -5 --http-addr "+s.URL, 0, ""))
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	exits(t, "kv add n 7", 0, "2\n")
	exits(t, "kv add --json n -- -1", 0, `"sum":1`)
	exits(t, "kv add n --ttl 1h +2 --json", 0, `"sum":3`)
	exits(t, "kv get n --detail", 0, "expires in")
	exits(t, "kv add n 1 --cas 0", 1, "exists")
	exits(t, "kv add n 9223372036854775807", 1, "outside the range")
	exits(t, "kv add n -1.5", 2, "64-bit integer")
	exits(t, "kv add n 1 --tl 1h", 2, "did you mean --ttl")
	exits(t, "kv add n 1 --help", 0, "Concurrent additions")
	for _, command := range []string{"kv add", "kv add n", "kv add n 1 2"} {
		exits(t, command, 2, "")
	}
	require.Equal(t, "3", exits(t, "kv get n", 0, ""))
	exitsWithInput(t, `{"then":[{"op":"add","key":"n","delta":1}]}`, "txn -", 0, "n = 4")
}

func TestGuardedWrites(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	t.Setenv("KONSUL_LOCK_KEY", "job")
	for _, token := range []string{"", "0"} {
		t.Setenv("KONSUL_LOCK_INDEX", token)
		exits(t, "kv put n 1 --guard", 2, "konsul lock")
	}
	id := s.Post("/sessions", "").Want(201).String("id")
	t.Setenv("KONSUL_LOCK_INDEX", fmt.Sprint(s.Put("/kv/job?acquire="+id, "").Want(200).Uint("lock_index")))
	exits(t, "kv put n 1 --guard", 0, "n is set (index ")
	exits(t, "kv put n 1 --guard --cas 0", 1, "exists")
	exits(t, "kv put n 1 --guard --acquire "+id, 2, "--guard")
	exits(t, "kv delete n --guard --prefix", 0, "1 key is deleted")
	const add = `"then":[{"op":"add","key":"n","delta":1}]`
	txn := func(doc string, code int, text string) {
		t.Helper()
		exitsWithInput(t, doc, "txn - --guard", code, text)
	}
	txn(`{`+add+`}`, 0, "n = 1")
	txn(`{"compare":[{"key":"n","target":"exists","op":"=","value":false}],`+add+`}`, 1, "compare[0] does not hold")
	txn(`{"else":[{"op":"delete","key":"n"}]}`, 2, "--guard excludes")
	txn(`{`+add+`,"then":[]}`, 2, "duplicate")
	txn(`null`, 2, "must be an object")
	exits(t, "kv delete n --guard", 0, "n is deleted")
	exits(t, "kv add n 2 --guard", 0, "2\n")

	s.Put("/kv/job?release="+id, "").Want(200)
	for _, command := range []string{"kv put n 1", "kv add n 1", "kv delete n", "kv delete n --prefix"} {
		exits(t, command+" --guard", 125, "the lock job was lost")
	}
	txn(`{"compare":[{"key":"n","target":"exists","op":"=","value":true}],`+add+`}`, 125, "the lock job was lost")
	require.Equal(t, "2", exits(t, "kv get n", 0, ""))
}
