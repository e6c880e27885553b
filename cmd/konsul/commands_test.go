package main

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestCommandsWithANode(t *testing.T) {
	t.Parallel()
	raftAddress := testkit.Addr(t)
	n := start(t, nil, "--data-dir="+t.TempDir(), "--node-name=alpha", "--raft-bind-addr="+raftAddress)
	address := strings.TrimPrefix(n.url, "http://")
	konsul := func(stdin string, args ...string) outcome {
		return execute(t, stdin, append([]string{"--http-addr=" + address}, args...)...)
	}
	file := filepath.Join(t.TempDir(), "binary")
	binary := "\x00\xff\n" + strings.Repeat("x", 100_000)
	if err := os.WriteFile(file, []byte(binary), 0o600); err != nil {
		t.Fatal(err)
	}
	has := sayer(t)
	has(konsul("", "kv", "put", "a//../b c", "hello", "--cas", "0"), 0, "a//../b c is set (index ")
	konsul("", "kv", "get", "a//../b c").check(t, 0, "hello")
	has(konsul("", "kv", "put", "a//../b c", "hello", "--cas", "0"), 1, "exists", "read the key again")
	has(konsul("", "kv", "put", "a/bin", "@"+file, "--flags", "7"), 0)
	konsul("", "kv", "get", "a/bin").check(t, 0, binary)
	konsul("", "kv", "get", "a/bin", "--stale", "--raw").check(t, 0, binary)
	has(konsul("", "kv", "get", "a/bin", "--json"), 0, `"flags":7`, `"encoding":"base64"`)
	konsul("", "kv", "list", "a").check(t, 0, "a//../b c\na/bin\n")
	has(konsul("", "kv", "list", "--values"), 0, "a//../b c  hello")
	has(konsul("", "kv", "get", "none"), 3, "key not found")
	has(konsul("", "kv", "get", "a/bin", "--at", "999999"), 2, "newer than the newest")
	has(konsul(`{"compare":[{"key":"a/bin","target":"exists","op":"=","value":true}],`+
		`"then":[{"op":"set","key":"t","value":"1"},{"op":"get","key":"t"}]}`, "txn", "-"),
		0, `"then" ran`, "t is set", "t = 1")
	has(konsul(`{"then":[{"op":"fly","key":"t"}]}`, "txn", "-"), 2, "then[0]: op must be")
	has(konsul("", "kv", "put", "t", "second"), 0)
	has(konsul("", "kv", "log", "--key", "t", "--limit", "1", "--diff"), 0, "+second", "continue with --at")
	has(konsul("", "kv", "history", "t"), 2, "kv log --key KEY")
	has(konsul("", "cluster", "status"), 0, "(leader)", raftAddress)
	// The members of a new cluster announce their names and API addresses shortly after it serves.
	testkit.Eventually(t, "the node's name and API address among the peers", func() error {
		o := konsul("", "cluster", "peers")
		if !strings.Contains(o.stdout, address) || !strings.Contains(o.stdout, "\nalpha ") {
			return errors.New(o.stdout + o.stderr)
		}
		return nil
	})
	has(konsul("", "cluster", "status"), 0, "alpha, id "+n.status().NodeID+" (leader)", "FORMAT  ID\n")
	has(konsul("", "cluster", "snapshot"), 0, "snapshot taken at index ")
	has(konsul("", "cluster", "leave", "nobody"), 3, "no such member")
	has(konsul("", "cluster", "leave"), 1, "last voter")
	has(konsul("", "service", "register", "web", "--address", "10.0.0.7", "--port", "80", "--ttl", "1h", "--tag", "a",
		"--meta", "z=1", "--check-ttl", "1h"), 0, "web is registered (index ")
	has(konsul("", "service", "get", "web"), 0, "10.0.0.7:80  unhealthy (ttl critical)", "z=1")
	has(konsul("", "service", "check", "web", "ttl", "--output", "fine"), 0, "is passing")
	konsul("", "service", "list", "--tag", "a", "--meta", "z=1", "--healthy").check(t, 0, "web\n")
	has(konsul("", "service", "list", "--detail", "--json"), 0, `"output":"fine"`)
	has(konsul("", "service", "heartbeat", "web"), 0, "web is renewed")
	has(konsul("", "service", "heartbeat", "web", "--id", "other"), 3, "service not found")
	has(konsul("", "service", "deregister", "web"), 0)
	has(konsul("", "service", "get", "web"), 3, "service not found; see `konsul service list --detail`")
	id := strings.TrimSpace(konsul("", "session", "create", "--ttl", "1h", "--name", "job").stdout)
	has(konsul("", "kv", "put", "held", "v", "--acquire", id, "--ttl", "1h"), 0, "held is set and held")
	has(konsul("", "kv", "get", "held", "--detail"), 0, "expires in  ", "held by session  "+id)
	has(konsul("", "lock", "held", "--wait", "0s", "--", "true"), 1, "held by session "+id, "wait longer (--wait)")
	has(konsul("", "session", "list"), 0, id+"  job")
	has(konsul("", "session", "renew", id), 0)
	has(konsul("", "kv", "put", "held", "w", "--release", id), 0, "released")
	has(konsul("", "session", "destroy", id), 0, "is destroyed")
	has(konsul("", "session", "renew", id), 3, "it was destroyed or has expired")
	konsul("", "kv", "delete", "t").check(t, 0, "t is deleted\n")
	konsul("", "kv", "delete", "t").check(t, 0, "t did not exist\n")
}

// It is not parallel: beside the other nodes of this process, a workload may not finish in time.
func TestTheWorkloadsOfBench(t *testing.T) {
	n := start(t, quickElection, "--data-dir="+t.TempDir())
	konsul := func(args ...string) outcome {
		return execute(t, "", append([]string{"--http-addr=" + strings.TrimPrefix(n.url, "http://")}, args...)...)
	}
	has := sayer(t)
	for _, workload := range []string{"put", "get", "mixed"} {
		has(konsul("bench", "--workload", workload, "--clients", "8", "--requests", "500", "--warmup", "0s",
			"--keys", "2000"),
			0, workload+", 8 clients", "500 requests", "p99.9")
	}
	has(konsul("bench", "--workload", "batch", "--clients", "2", "--requests", "40", "--warmup", "0s",
		"--keys", "2000"),
		0, "batch, 2 clients, 2000 keys, values of 256 bytes: 40 requests of 100 keys in ", " keys/s\nLATENCY  p50")
	has(konsul("bench", "--workload", "watch", "--clients", "8", "--writers", "2", "--requests", "100",
		"--warmup", "0s", "--keys", "2000"),
		0, "watch, 8 watchers, 2 writers, 2000 keys, values of 256 bytes: 100 writes in ", "; 800 events, ",
		"\nput       ", "\ndelivery  ",
		"events: 0 missing, 0 duplicates, 0 out of order\n")
	require.Regexp(t, "(?s)^2000 keys are deleted\n.*and 1980 more\n$",
		konsul("kv", "delete", "bench/", "--prefix").stdout)
}

// sayer returns a function that checks the exit code of a command, and texts in its output.
func sayer(t *testing.T) func(o outcome, code int, texts ...string) {
	t.Helper()
	return func(o outcome, code int, texts ...string) {
		t.Helper()
		for _, text := range texts {
			if !strings.Contains(o.stdout+o.stderr, text) {
				t.Errorf("%q does not say %q", o.stdout+o.stderr, text)
			}
		}
		if o.code != code {
			t.Errorf("exit %d: %+v", o.code, o)
		}
	}
}
