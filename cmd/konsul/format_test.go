package main

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
)

const exportAndImport = "konsul export.*konsul import"

// tree returns the mode and content of everything below dir.
func tree(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	require.NoError(t, filepath.Walk(dir, func(path string, info fs.FileInfo, err error) error {
		require.NoError(t, err)
		var content []byte
		if !info.IsDir() {
			content, err = os.ReadFile(path)
		}
		all[path] = fmt.Sprintf("%v %q", info.Mode(), content)
		return err
	}))
	return all
}

// tempFile returns the path of a new file with the given content.
func tempFile(t *testing.T, content string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "file")
	require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
	return path
}

// emptyBackup returns a backup without records.
func emptyBackup(t *testing.T, h snapshot.Header) string {
	t.Helper()
	var file strings.Builder
	w, err := snapshot.NewWriter(&file, h)
	require.NoError(t, err)
	_, err = w.Close()
	require.NoError(t, err)
	return file.String()
}

// send sends one request and returns the status and the body of the response.
func (n *testNode) send(method, path, token, body string) (int, string) {
	n.t.Helper()
	req, err := http.NewRequestWithContext(testkit.Context(n.t), method, n.url+path, strings.NewReader(body))
	require.NoError(n.t, err)
	if token != "" {
		req.Header.Set("Authorization", "Bearer "+token)
	}
	resp, err := n.http.Do(req)
	require.NoError(n.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(n.t, err)
	return resp.StatusCode, string(text)
}

func TestAnOldDataDirectoryIsRefusedUnchanged(t *testing.T) {
	t.Parallel()
	backup := tempFile(t, emptyBackup(t, snapshot.Header{Index: 1}))
	for name, formats := range map[string]map[string]int{
		"format 1, killed before a checkpoint": {"cluster.json": 1, "raft/state.json": 1},
		"format 2":                             {"cluster.json": 2, "raft/state.json": 1, "checkpoint.json": 1},
		"format 3":                             {"cluster.json": 3, "raft/state.json": 1, "checkpoint.json": 1},
		"format 4, without its log":            {"cluster.json": 4},
		"without cluster.json":                 {"raft/state.json": 1},
	} {
		t.Run(name, func(t *testing.T) {
			parent := t.TempDir()
			dir := filepath.Join(parent, "data")
			// A start would change the mode, create LOCK, and remove two of these files.
			require.NoError(t, os.MkdirAll(filepath.Join(dir, "raft"), 0o755))
			for _, file := range []string{"node-id", "incarnation", "clean", "checkpoint.tmp"} {
				require.NoError(t, os.WriteFile(filepath.Join(dir, file), []byte("n1\n"), 0o600))
			}
			for file, format := range formats {
				identity := map[string]string{"cluster_id": "c", "node_id": "n1", "incarnation": "n1"}
				require.NoError(t, statefile.Write(filepath.Join(dir, file), format, identity))
			}
			before := tree(t, parent)
			n, _ := launch(t, nil, "--port=0", "--data-dir="+dir)
			require.Equal(t, 1, n.wait())
			require.Regexp(t, exportAndImport, n.stderr.String())
			for _, args := range [][]string{
				{"cluster", "recover", "--yes"},
				{"cluster", "recover", "--yes", "--skip", "3"},
				{"cluster", "reset", "--yes", "--http-addr", testkit.Addr(t)},
				{"acl", "bootstrap", "--reset"},
				{"backup", "restore", backup},
			} {
				code, _, stderr := command(t, nil, append(args, "--data-dir", dir)...)
				require.Regexp(t, exportAndImport, stderr, args)
				require.Equal(t, 1, code, args)
			}
			require.Equal(t, before, tree(t, parent))
		})
	}
}

func TestABackupOfAnotherFormatIsRefusedUnchanged(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	key, backups, empty := tempFile(t, encryption.NewKeyLine()), t.TempDir(), t.TempDir()
	keys, err := encryption.ReadKeyFile(key)
	require.NoError(t, err)
	encrypted := func(plain string) string {
		var file strings.Builder
		w, err := keys.Files().Writer(&file)
		require.NoError(t, err)
		_, err = io.WriteString(w, plain)
		require.NoError(t, errors.Join(err, w.Close()))
		return file.String()
	}
	n := start(t, []string{"KONSUL_ENCRYPTION_KEY_FILE=" + key}, "--data-dir="+t.TempDir(),
		"--persistence-backup-dir="+backups)
	n.put("mine", "stays")
	for _, format := range []uint32{1, 2, 3, 4, logformat.Newest + 1} {
		code, message := `"backup_too_old"`, exportAndImport
		if format > logformat.Newest {
			code, message = `"backup_too_new"`, "too new"
		}
		full := emptyBackup(t, snapshot.Header{Index: 1, Format: format})
		increment := emptyBackup(t, snapshot.Header{Index: 2, Since: 1, Format: format})
		for _, file := range []string{full, increment, encrypted(full), encrypted(increment)} {
			path := filepath.Join(backups, "other.snap")
			require.NoError(t, os.WriteFile(path, []byte(file), 0o600))
			before := tree(t, backups)
			for _, r := range [][3]string{{"POST", "/restore", `{"path":"other.snap"}`}, {"PUT", "/snapshot", file}} {
				status, body := n.send(r[0], r[1], "", r[2])
				require.Equal(t, http.StatusBadRequest, status, body)
				require.Contains(t, body, code)
				require.Regexp(t, message, body)
			}
			for _, args := range [][]string{
				{"backup", "inspect"},
				{"backup", "restore", "--yes", "--http-addr", n.url},
				{"backup", "restore", "--data-dir", filepath.Join(empty, "data")},
			} {
				exit, _, stderr := command(t, nil, append(args, path, "--key-file", key)...)
				require.Regexp(t, message, stderr, args)
				require.Equal(t, 1, exit, args)
			}
			require.Equal(t, before, tree(t, backups))
		}
	}
	require.Len(t, tree(t, empty), 1, "an offline restore left files")
	require.Equal(t, "stays", n.get("mine"))
}
