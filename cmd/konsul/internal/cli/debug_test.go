package cli_test

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// profiledNode is a node that calls during for its CPU profile. It returns the flag with its
// address.
func profiledNode(t *testing.T, during func(*http.Request)) string {
	t.Helper()
	return handler(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/debug/pprof/profile" {
			during(r)
		}
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprintf(w, `{"node_id":"n1","cluster_id":"c","api_address":%q}`, r.Host)
	})
}

func TestAnInterruptedDebugKeepsItsArchive(t *testing.T) {
	t.Parallel()
	ctx, interrupt := context.WithCancel(t.Context())
	defer interrupt()
	at := profiledNode(t, func(r *http.Request) {
		interrupt()
		<-r.Context().Done()
	})
	path := filepath.Join(t.TempDir(), "a.tar.gz")
	o := runContext(ctx, "", "debug", path, at)
	o.check(t, 0, "wrote "+path+"\n")
	require.Contains(t, o.stderr, "the archive is incomplete:\nn1: cpu.pprof: ")
	require.FileExists(t, path)
}

func TestDebugKeepsAFileThatAppearsMeanwhile(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "a.tar.gz")
	at := profiledNode(t, func(*http.Request) { assert.NoError(t, os.WriteFile(path, []byte("another"), 0o600)) })
	o := run(t, "", "debug", path, at)
	o.check(t, 1, "")
	require.Contains(t, o.stderr, "exists: choose another name")
	kept, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, "another", string(kept))
}
