package main

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/stretchr/testify/require"
)

// The responses are those of a node with log format 6. The status 3 would mean that the source has
// no key.
func TestACommandSaysThatTheNodeIsTooOldForIt(t *testing.T) {
	t.Parallel()
	earlier := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		switch r.URL.Path {
		case "/copy":
			w.WriteHeader(http.StatusNotFound)
			io.WriteString(w, `{"error":"no such endpoint: keys are at /kv/KEY, services at /services/NAME; `+
				`see GET / for more","code":"not_found"}`)
		case "/import":
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"error":"unknown parameter \"partial\"","code":"bad_request"}`)
		default:
			w.Header().Set("X-Konsul-Index", "7")
			io.WriteString(w, `{}`)
		}
	}))
	defer earlier.Close()
	for _, args := range [][]string{
		{"kv", "move", "a/", "b/"},
		{"import", tempFile(t, `{"kv":{"a":"1"}}`), "--partial"},
	} {
		code, _, errs := command(t, nil, append(args, "--http-addr", earlier.URL)...)
		require.Equal(t, 1, code, errs)
		require.Contains(t, errs, "the node may be older than this command")
	}
}
