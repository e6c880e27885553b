package cli_test

import (
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/snapshot"
)

func TestARestoreFindsTheChainInADirectory(t *testing.T) {
	// A full backup at 14:01 with the index 10, and increments at 14:02 and 14:03.
	dir := t.TempDir()
	for minute := range 3 {
		h := snapshot.Header{ClusterID: "c", Index: uint64(10*minute + 10), Since: uint64(10 * minute)}
		h.CreatedAt = time.Date(2026, 3, 1, 14, minute+1, 0, 0, time.UTC).UnixNano()
		f, err := os.Create(filepath.Join(dir, fmt.Sprint(h.Index, ".snap")))
		require.NoError(t, err)
		w, err := snapshot.NewWriter(f, h)
		require.NoError(t, err)
		require.NoError(t, w.Write(snapshot.Record{
			Key:     []byte{byte(minute)},
			Version: h.Index,
			Value:   []byte("value"),
		}))
		_, err = w.Close()
		require.NoError(t, err)
		require.NoError(t, f.Close())
	}
	received := make(chan string, 1)
	at := handler(t, func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/cluster/status" {
			fmt.Fprint(w, `{"format":7}`)
			return
		}
		h, footer, err := snapshot.Verify(r.Body)
		received <- fmt.Sprintf("index %d, %d records, error %v", h.Index, footer.Records, err)
		fmt.Fprint(w, "{}")
	})
	restore := func(code int, flags ...string) string {
		t.Helper()
		o := run(t, "", append([]string{"backup", "restore", dir, "--yes", at}, flags...)...)
		require.Equal(t, code, o.code, o.stderr)
		return o.stderr
	}

	list := strings.Join(strings.Fields(run(t, "", "backup", "list", dir).stdout), " ")
	require.Regexp(t, `c 2026-03-01T14:01:00.000Z 2026-03-01T14:03:00.000Z 30 2 .* complete$`, list)
	require.Contains(t, restore(0), "found index 30 of cluster c at 2026-03-01T14:03:00.000Z")
	require.Equal(t, "index 30, 3 records, error <nil>", <-received)
	require.Contains(t, restore(0, "--until", "2026-03-01T15:02:30+01:00"),
		"found index 20 of cluster c at 2026-03-01T14:02:00.000Z")
	require.Equal(t, "index 20, 2 records, error <nil>", <-received)

	require.Contains(t, restore(2, "--until", "yesterday"), "a time with its zone")
	require.Contains(t, restore(2, "--until", "20"), "or an age")
	require.Contains(t, restore(2, "--until", "2026-03-01 15:02 CST"), "can mean several zones")
	age := time.Since(time.Date(2026, 3, 1, 14, 2, 0, 0, time.UTC))
	require.Contains(t, restore(0, "--until", age.String()), "found index 20")
	<-received
	require.NoError(t, os.Remove(filepath.Join(dir, "20.snap")))
	require.Contains(t, restore(1), "--until 2026-03-01T14:01:00.000Z restores index 10")
	require.Empty(t, received)
}
