package client_test

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"testing"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// TestWatchKey checks the current value, a missing key, and each change once, also after a lost
// connection.
func TestWatchKey(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		entry := func(index int, value string) string {
			return fmt.Sprintf(`{"key":"k","value":%q,"modify_index":%d,"expires_in":"%ds"}`, value, index, 90-index)
		}
		d := newDouble(t, script(withIndex("5", entry(5, "a")), withIndex("6", entry(5, "a")), hangUp,
			func(w http.ResponseWriter, _ *http.Request, _ int) {
				w.Header().Set("X-Konsul-Index", "7")
				reply(w, 404, `{"error":"key not found","code":"key_not_found"}`)
			}, withIndex("8", entry(8, "b")), failure(400, "bad_request")))
		var seen []string
		var last error
		for entry, err := range to(t, d).WatchKey(testkit.Context(t), "k") {
			last = err
			if err == nil {
				seen = append(seen, fmt.Sprintf("%s %d %s", entry.Key, entry.ModifyIndex, entry.Value))
			}
		}
		if !slices.Equal(seen, []string{"k 5 a", "k 0 ", "k 8 b"}) || !errors.Is(last, client.ErrBadRequest) {
			t.Errorf("seen %q, %v", seen, last)
		}
		want := []string{
			"GET /kv/k", "GET /kv/k?index=5", "GET /kv/k?index=6", "GET /kv/k?index=6", "GET /kv/k?index=7",
			"GET /kv/k?index=8",
		}
		if lines := d.lines(); !slices.Equal(lines, want) {
			t.Errorf("asked %q", lines)
		}
	})
}
