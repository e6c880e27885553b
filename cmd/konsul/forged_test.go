package main

import (
	"bytes"
	"io"
	"net/http"
	"os"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// A backup with valid checksums and invalid records is refused by every API and command, with the
// reason, and the node keeps its data.
func TestForgedBackupsAreRefusedEverywhere(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	m := fsmtest.New(t)
	for _, c := range fsmtest.Fixture() {
		m.Do(c)
	}
	var good bytes.Buffer
	_, _, err := m.Backup(t.Context(), &good, 0, nil)
	require.NoError(t, err)

	n := start(t, nil, "--data-dir="+dir+"/data", "--persistence-backup-dir="+dir+"/backups")
	defer n.stop()
	n.put("mine", "kept")
	require.NoError(t, os.MkdirAll(dir+"/backups", 0o700))
	for _, forgery := range fsmtest.Forgeries() {
		f := fsmtest.ReadFile(t, good.Bytes())
		forgery.Do(t, f)
		forged := f.Bytes()
		require.NoError(t, os.WriteFile(dir+"/backups/forged.snap", forged, 0o600))
		for way, ask := range map[string]func() (int, string){
			"POST /restore": func() (int, string) {
				return n.ask(http.MethodPost, "/restore", strings.NewReader(`{"path":"forged.snap"}`))
			},
			"PUT /snapshot": func() (int, string) {
				return n.ask(http.MethodPut, "/snapshot", bytes.NewReader(forged))
			},
		} {
			code, text := ask()
			require.Equal(t, http.StatusBadRequest, code, "%s, %s: %s", way, forgery.Name, text)
			require.Contains(t, text, "backup_corrupt", "%s, %s", way, forgery.Name)
		}
		for _, args := range [][]string{
			{"inspect", dir + "/backups/forged.snap"},
			{"restore", dir + "/backups/forged.snap", "--data-dir", dir + "/new"},
		} {
			code, out, errs := command(t, nil, append([]string{"backup"}, args...)...)
			require.Equal(t, 1, code, "%s, %s: %s", args[0], forgery.Name, out)
			require.Contains(t, errs, "snapshot is corrupt", "%s, %s", args[0], forgery.Name)
			if _, err := os.Stat(dir + "/new"); err == nil { // the forgery was found while writing
				require.ErrorIs(t, datadir.Complete(dir+"/new"), datadir.ErrDamaged, "no node may start on it")
			}
		}
		require.Equal(t, "kept", n.get("mine"), forgery.Name)
	}
	n.put("mine", "newer")
	code, text := n.ask(http.MethodPut, "/snapshot", &good)
	require.Equal(t, http.StatusOK, code, text)
	require.Equal(t, "1", n.get("a"))
	code, text = n.ask(http.MethodPost, "/backup", strings.NewReader("{}"))
	require.Equal(t, http.StatusOK, code, text)
}

func (n *testNode) ask(method, path string, body io.Reader) (int, string) {
	n.t.Helper()
	req, err := http.NewRequest(method, n.url+path, body)
	require.NoError(n.t, err)
	resp, err := n.http.Do(req)
	require.NoError(n.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(n.t, err)
	return resp.StatusCode, string(text)
}
