package cli_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
)

// The command `konsul` starts a node at the default address, so it helps only there.
func TestOnlyTheDefaultAddressSuggestsStartingANode(t *testing.T) {
	for address, want := range map[string]bool{
		"127.0.0.1:8500": true,
		"127.0.0.1:8503": false,
		"10.0.0.1:8500":  false,
	} {
		err := cli.Explain("kv get k", &client.Error{Code: "unreachable", Address: address, Op: -1})
		if strings.Contains(err.Error(), "Start one with `konsul`") != want {
			t.Errorf("%s: %v", address, err)
		}
	}
}

// TestHints checks the hints for commands and flags of other tools.
func TestHints(t *testing.T) {
	for args, says := range map[string]string{
		"PUT k v":                    "did you mean `konsul kv put`?",
		"ttl k":                      `unknown command "ttl" (see`,
		"force-leave n4":             "did you mean `konsul cluster leave`?",
		"acl token read x":           "did you mean `konsul acl token get`?",
		"kv get k --token s3cret":    "name that with --token-file",
		"compaction 3":               "konsul cluster compact",
		"event x":                    `unknown command "event" (see`,
		"member remove n4":           "did you mean `konsul cluster leave`?",
		"kv del --prefix app/":       "did you mean `konsul kv delete`?",
		"kv get -detailed k":         "did you mean --detail?",
		"kv put -cas k v":            "did you mean --cas?",
		"kv put k -x":                "konsul kv put KEY -- -5",
		"kv get k --rev=3":           "--at INDEX",
		"kv put k v --lease=3":       "--ttl",
		"kv get --keys-only k":       "konsul kv list PREFIX",
		"kv get k --endpoints a:1":   "--http-addr",
		"backup save x --since y":    "`konsul backup inspect FILE` shows",
		"kv get k --http-addr 18500": `address "18500" has no host: did you mean localhost:18500?`,
	} {
		if o := run(t, "", strings.Split(args, " ")...); o.code != 2 || !strings.Contains(o.stderr, says) {
			t.Errorf("%s: exit %d, %s", args, o.code, o.stderr)
		}
	}
}

// TestAdvice checks that the advice fits the reason and does not repeat it.
func TestAdvice(t *testing.T) {
	for name, tc := range map[string]struct{ args, stdin, asked, response, out string }{
		"an operation": {
			args:     "txn -",
			stdin:    "{}",
			asked:    "POST /txn",
			response: `409 {"error":"the key has modify_index 3, not 2","code":"cas_conflict","modify_index":3,"op":1}`,
			out:      "konsul: txn -: operation 1: the key has modify_index 3, not 2; read the key again and decide\n",
		},
		"unknown": {
			args:     "kv put k v",
			asked:    "PUT /kv/k",
			response: `504 {"error":"outcome unknown: it may or may not have been applied","code":"outcome_unknown"}`,
			out: "konsul: kv put k: outcome unknown: it may or may not have been applied; " +
				"check whether the change was applied before you try again\n",
		},
		"a removed node": {
			args:     "kv get k",
			asked:    "GET /kv/k",
			response: `503 {"error":"node was removed from the cluster","code":"not_ready","removed":true}`,
			out: "konsul: kv get k: node was removed from the cluster; use another node; " +
				"to let this one join again, stop it, rename its data directory and start it\n",
		},
		"a file that is not there": {
			args: "kv put k @home",
			out: "konsul: reading the value: open home: no such file or directory; " +
				"a text that starts with @ comes from standard input, with - as VALUE\n",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Setenv("KONSUL_HTTP_ADDR", newNode(t, map[string]string{tc.asked: tc.response}).URL)
			if o := run(t, tc.stdin, strings.Split(tc.args, " ")...); o.stderr != tc.out {
				t.Errorf("exit %d, %s", o.code, o.stderr)
			}
		})
	}
}

func TestAdviceForABusyNode(t *testing.T) {
	err := cli.Explain("kv undo 7", &client.Error{Status: 429, Code: "overloaded", Message: "too many undos", Op: -1})
	if want := "kv undo 7: too many undos; nothing was changed: try again"; err.Error() != want {
		t.Errorf("got %q, want %q", err, want)
	}
}

// TestAWriteWithoutAResponse checks that the write is repeated at the next address with the same
// key.
func TestAWriteWithoutAResponse(t *testing.T) {
	var first, second atomic.Value
	lost := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		first.Store(r.Header.Get("Idempotency-Key"))
		_, _ = io.ReadAll(r.Body)
		panic(http.ErrAbortHandler)
	}))
	defer lost.Close()
	good := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		second.Store(r.Header.Get("Idempotency-Key"))
		io.WriteString(w, `{"modify_index":9}`)
	}))
	defer good.Close()
	run(t, "", "kv", "put", "k", "v", "--http-addr", lost.URL+","+good.URL).check(t, 0, "k is set (index 9)\n")
	if first.Load() == "" || first.Load() != second.Load() {
		t.Errorf("keys %v and %v", first.Load(), second.Load())
	}
}

func TestReadsCanBeStale(t *testing.T) {
	for _, read := range []string{"kv list", "kv diff --from 1", "session get s", "session list"} {
		n := newNode(t, nil)
		o := run(t, "", strings.Fields(read+" --stale --http-addr "+n.URL)...)
		if len(n.asked) == 0 || !strings.Contains(n.asked[0], "consistency=stale") {
			t.Errorf("%s: requests %q, %s", read, n.asked, o.stderr)
		}
	}
}
