package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
)

func TestARestoreAsksAlthoughTheNodeHasNoDryRun(t *testing.T) {
	t.Parallel()
	n, _ := encryptedNode(t)
	file := filepath.Join(t.TempDir(), "a.snap")
	n.konsul(0, "backup", "save", file)
	var restores atomic.Int32
	earlier := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		w.Header().Set("Content-Type", "application/json")
		switch {
		case r.Method == http.MethodGet:
			io.WriteString(w, `{"format":6}`)
		case r.URL.Query().Has("dry_run"):
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"error":"unknown parameter \"dry_run\"","code":"bad_request"}`)
		case bytes.Contains(body, []byte("dry_run")):
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"error":"malformed JSON: unknown field dry_run","code":"bad_request"}`)
		default:
			restores.Add(1)
			io.WriteString(w, `{"index":10}`)
		}
	}))
	defer earlier.Close()
	for _, source := range [][]string{{file}, {"--on-node", "a.snap"}} {
		args := append([]string{"backup", "restore", "--http-addr", earlier.URL}, source...)
		code, out := responding(t, "no", args...)
		require.Equal(t, 1, code, out)
		require.Regexp(t, "(?s)cannot describe.*may not be able to undo.*Continue", out)
		code, _, out = command(t, nil, append(args, "--dry-run")...)
		require.NotZero(t, code)
		require.Contains(t, out, "earlier version, it cannot describe a backup")
		require.Zero(t, restores.Load())
		code, out = responding(t, "yes", args...)
		require.Zero(t, code, out)
		require.EqualValues(t, 1, restores.Swap(0))
	}
}

func TestARestoreAndItsReturnNeedOnlyDataWrite(t *testing.T) {
	t.Parallel()
	n := start(t, quickElection, "--data-dir="+t.TempDir(), "--acl-enabled",
		"--tls-cluster-key-file="+tempFile(t, encryption.NewKeyLine()))
	defer n.stop()
	admin := "--token-file=" + firstToken(t, n)
	file, token := filepath.Join(t.TempDir(), "a.snap"), filepath.Join(t.TempDir(), "token")
	n.konsul(0, "acl", "policy", "set", "data", tempFile(t, "data: write"), admin)
	n.konsul(0, "acl", "token", "create", "--policy", "data", "--name", "data", "--out", token, admin)
	n.konsul(0, "kv", "put", "color", "blue", admin)
	n.konsul(0, "backup", "save", file, admin)
	n.konsul(0, "kv", "put", "color", "green", admin)

	restore := []string{"backup", "restore", file, "--token-file", token, "--http-addr", n.url}
	code, out, errs := command(t, nil, append(restore, "--dry-run", "--json")...)
	require.Zero(t, code, errs)
	require.Contains(t, out, `"keys":1`)
	require.NotContains(t, out, "same_cluster")
	code, out = responding(t, "yes", restore...)
	require.Zero(t, code, out)
	require.Regexp(t, `keys +unknown +1\n`, out)
	require.Contains(t, n.konsul(0, "kv", "get", "color", admin), "blue")

	undo := regexp.MustCompile(`undo: konsul (.*)`).FindStringSubmatch(out)
	require.NotNil(t, undo, out)
	code, out = responding(t, "yes", strings.Fields(strings.ReplaceAll(undo[1], "'", ""))...)
	require.Zero(t, code, out)
	require.Contains(t, n.konsul(0, "kv", "get", "color", admin), "green")
}

func TestARestoreOfTokensSaysThatItCanLockTheUserOut(t *testing.T) {
	t.Parallel()
	n := start(t, quickElection, "--data-dir="+t.TempDir(),
		"--tls-cluster-key-file="+tempFile(t, encryption.NewKeyLine()))
	defer n.stop()
	file := filepath.Join(t.TempDir(), "a.snap")
	n.konsul(0, "backup", "save", file)
	code, out := responding(t, "yes", "backup", "restore", file, "--with-acl", "--http-addr", n.url,
		"--token-file", firstToken(t, n))
	require.Zero(t, code, out)
	require.Regexp(t, "(?s)token can become invalid.*Continue.*konsul acl bootstrap", out)
}
