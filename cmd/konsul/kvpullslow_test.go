package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvdir"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/servertest"
)

// serveHalfState returns the address of a node that begins a state, and then calls rest.
func serveHalfState(t *testing.T, rest func(http.ResponseWriter)) string {
	t.Helper()
	mux := http.NewServeMux()
	mux.HandleFunc("/watch", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, "id: 0\nevent: reset\ndata: {}\n\nevent: put\ndata: {\"key\":\"app/a\",\"value\":\"1\"}\n\n")
		w.(http.Flusher).Flush()
		rest(w)
	})
	node := httptest.NewServer(mux)
	t.Cleanup(node.Close)
	return node.URL
}

func TestPullTakesLongerThanItsTimeoutOnASlowNetwork(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	const timeout = 2 * time.Second
	address := serveHalfState(t, func(w http.ResponseWriter) {
		<-time.After(timeout + timeout/10)
		io.WriteString(w, "id: 4-x\nevent: synced\ndata: {}\n\n")
	})
	dir := t.TempDir()
	o := execute(t, "", "kv", "pull", "--prefix=app", dir, "--http-addr="+address, "--timeout="+timeout.String())
	require.Zero(t, o.code, o.stderr)
	require.FileExists(t, filepath.Join(dir, "a"))
}

func TestPullReportsThatEveryTransferBreaks(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	address := "--http-addr=" + serveHalfState(t, func(http.ResponseWriter) {})
	p := newPullTest(t)
	require.Contains(t, p.kv("pull", 1, address, "--timeout=2s"), "the transfer of the keys has failed")
	output, _ := p.watch(address)
	p.awaitText(output, "watch interrupted")
	require.Empty(t, p.files())
}

// The file of such a key would stay, and the command would see half a transaction.
func TestAKeyThatWasCreatedAgainAfterTheStateDoesNotLookHidden(t *testing.T) {
	t.Parallel()
	p := newPullTest(t, servertest.WithTokens())
	p.put(files{"a": "1", "b": "1"})
	p.kv("pull", 0, "--token-file="+tempFile(t, p.node.Token()))
	p.delete("a")
	var state client.PrefixState
	for first, err := range p.node.Client().WatchPrefix(t.Context(), "app/") {
		require.NoError(t, err)
		state = first
		break
	}
	state.Partial = true
	p.put(files{"a": "2"})

	dir, err := kvdir.New(p.dir, p.node.Client(), kvdir.Options{Prefix: "app/", Prune: true, Mode: 0o600})
	require.NoError(t, err)
	defer dir.Close()
	result, err := dir.Sync(t.Context(), state)
	require.NoError(t, err)
	require.Empty(t, result.Problems)
	require.Equal(t, files{"b": "1"}, p.files())
}
