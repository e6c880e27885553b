package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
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
		code, _, _ = command(t, nil, append(args, "--dry-run")...)
		require.NotZero(t, code)
		require.Zero(t, restores.Load())
		code, out = responding(t, "yes", args...)
		require.Zero(t, code, out)
		require.EqualValues(t, 1, restores.Swap(0))
	}
}
