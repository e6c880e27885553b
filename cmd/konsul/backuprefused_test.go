package main

import (
	"fmt"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// A script may ignore the response, so the node must report that it has made no backup.
func TestARefusedBackupIsLoggedAndCounted(t *testing.T) {
	t.Parallel()
	checkReportsOfBackups(t, []backupRequest{
		{"POST", "/backup", "", `{"path":"a.snap"}`, 200, ""},
		{"POST", "/backup", "", `{"path":"a.snap"}`, 409, "overwrite"},
		{"POST", "/backup", "", `{"path":"/backups/konsul/a.db"}`, 400, "persistence.backup_dir"},
		{"POST", "/backup", "", `{"file":"a.snap"}`, 400, "unknown field"},
		// As with a wrong token, these requests do not reach their handlers.
		{"POST", "/backup", "other.example", "", 403, "host_not_allowed"},
		{"GET", "/snapshot", "other.example", "", 403, "host_not_allowed"},
		{"POST", "/ui/backups/take", "other.example", "", 403, "host_not_allowed"},
		{"GET", "/ui/backups/download", "other.example", "", 403, "host_not_allowed"},
	})
}

// backupRequest is a request for a backup, with the expected status and reason in the log.
type backupRequest struct {
	method, route, host, body string
	status                    int
	reason                    string
}

// checkReportsOfBackups sends the requests to a new node, which must log and count each refusal.
func checkReportsOfBackups(t *testing.T, requests []backupRequest) {
	t.Helper()
	dir := t.TempDir()
	n := start(t, quickElection, "--data-dir="+filepath.Join(dir, "data"),
		"--persistence-backup-dir="+filepath.Join(dir, "backups"))
	const message = "backup request failed"
	refusals := 0
	for _, tc := range requests {
		req, err := http.NewRequestWithContext(t.Context(), tc.method, n.url+tc.route, strings.NewReader(tc.body))
		require.NoError(t, err)
		req.Host = tc.host
		resp, err := n.http.Do(req)
		require.NoError(t, err)
		resp.Body.Close()
		require.Equal(t, tc.status, resp.StatusCode, tc)
		if tc.status == http.StatusOK {
			continue
		}
		refusals++
		testkit.Until(t, fmt.Sprint("the log has ", tc), func() bool {
			return len(n.stderr.Lines("[ERROR]", message, "path="+tc.route, "client=127.0.0.1", tc.reason)) == 1
		})
		// KonsulBackupRequestFailed selects by these labels.
		series := fmt.Sprintf(`_count{method=%q,route=%q,status="%d"}`, tc.method, tc.route, tc.status)
		testkit.Until(t, series, func() bool { return strings.Contains(n.body("/metrics"), series) })
	}
	require.Len(t, n.stderr.Lines(message), refusals)
}
