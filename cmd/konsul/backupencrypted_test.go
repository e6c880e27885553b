package main

import (
	"bytes"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// encryptedNode starts a node that encrypts its data, and has the key color with the value blue.
func encryptedNode(t *testing.T) (n *testNode, keyFile string) {
	t.Helper()
	keyFile = tempFile(t, encryption.NewKeyLine())
	n = start(t, quickElection, "--data-dir="+t.TempDir(), "--persistence-backup-dir="+t.TempDir(),
		"--persistence-encryption-key-file="+keyFile)
	t.Cleanup(n.stop)
	n.put("color", "blue")
	return n, keyFile
}

// decrypted returns the content of a file, which must be encrypted with the key.
func decrypted(t *testing.T, path, keyFile string) []byte {
	t.Helper()
	keys, err := encryption.ReadKeyFile(keyFile)
	require.NoError(t, err)
	sealed, err := os.ReadFile(path)
	require.NoError(t, err)
	r, err := keys.Files().Reader(bytes.NewReader(sealed))
	require.NoError(t, err)
	plain, err := io.ReadAll(r)
	require.NoError(t, err)
	return plain
}

// konsul runs a command against the node, checks its exit status, and returns all its output.
func (n *testNode) konsul(status int, args ...string) string {
	n.t.Helper()
	code, stdout, stderr := command(n.t, nil, append(args, "--http-addr", n.url)...)
	require.Equal(n.t, status, code, stderr)
	return stdout + stderr
}

func TestEveryDownloadOfAnEncryptedNodeIsEncrypted(t *testing.T) {
	t.Parallel()
	n, key := encryptedNode(t)
	n.put("app/size", "1")
	c, err := client.New(client.Config{Addresses: []string{n.url}})
	require.NoError(t, err)
	defer c.CloseIdleConnections()
	var viaClient strings.Builder
	require.NoError(t, c.Backups().Download(t.Context(), &viaClient, client.BackupOptions{}))
	saved := filepath.Join(t.TempDir(), "a.snap")
	assert.Regexp(t, `^saved: .*a.snap, index \d+, 2 keys, \d+ bytes\n$`, n.konsul(0, "backup", "save", saved))

	for way, file := range map[string]string{
		"file":    saved,
		"stdout":  tempFile(t, n.konsul(0, "backup", "save", "-")),
		"client":  tempFile(t, viaClient.String()),
		"native":  tempFile(t, n.body("/snapshot")),
		"console": tempFile(t, n.body("/ui/backups/download")),
	} {
		require.NotEmpty(t, decrypted(t, file, key), way)
		assert.Contains(t, n.konsul(1, "backup", "inspect", file), "give the key with --key-file", way)
		n.konsul(0, "backup", "inspect", file, "--key-file", key)
	}

	n.put("app/size", "2")
	n.konsul(0, "kv", "apply", "--prefix", "app/", "--backup", saved, "--key-file", key, "--yes")
	require.Equal(t, "1", n.get("app/size"))
}

func TestAClusterRestoresItsEncryptedBackupsForACommandWithoutTheKey(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	n, key := encryptedNode(t)
	full, increment := filepath.Join(t.TempDir(), "full.snap"), filepath.Join(t.TempDir(), "increment.snap")
	_, index, _ := strings.Cut(n.konsul(0, "backup", "save", full), "index ")
	index, _, _ = strings.Cut(index, ",")
	n.put("color", "green")
	n.konsul(0, "backup", "save", increment, "--since", index)
	require.NotEmpty(t, decrypted(t, increment, key))

	n.konsul(0, "backup", "restore", "--yes", full)
	require.Equal(t, "blue", n.get("color"))
	n.konsul(1, "backup", "restore", "--yes", increment, full)
	n.konsul(0, "backup", "restore", "--yes", full, increment)
	require.Equal(t, "green", n.get("color"))

	other := start(t, quickElection, "--persistence-enabled=false")
	defer other.stop()
	require.Contains(t, other.konsul(1, "backup", "restore", "--yes", full), "give the key with --key-file")
	other.konsul(0, "backup", "restore", "--yes", full, increment, "--key-file", key)
	require.Equal(t, "green", other.get("color"))
}

func TestSavingWithAKeyNeedsThatOfTheNode(t *testing.T) {
	t.Parallel()
	n, key := encryptedNode(t)
	file, newKey := filepath.Join(t.TempDir(), "a.snap"), encryption.NewKeyLine()
	require.Contains(t, n.konsul(1, "backup", "save", file, "--key-file", tempFile(t, newKey)), "needs the key with")
	require.NoFileExists(t, file)

	oldKey, err := os.ReadFile(key)
	require.NoError(t, err)
	n.konsul(0, "backup", "save", file, "--key-file", tempFile(t, newKey+"\n"+string(oldKey)))
	require.NotEmpty(t, decrypted(t, file, tempFile(t, newKey)))
}

// A proxy that uses HTTP/1.0 gives a broken response a regular end.
func TestAnEncryptedDownloadThatIsCutShortIsNotSaved(t *testing.T) {
	t.Parallel()
	n, key := encryptedNode(t)
	req, err := http.NewRequest(http.MethodGet, n.url+"/snapshot", nil)
	require.NoError(t, err)
	req.Header.Set("Accept", "multipart/mixed")
	resp, err := n.http.Do(req)
	require.NoError(t, err)
	defer resp.Body.Close()
	whole, err := io.ReadAll(resp.Body)
	require.NoError(t, err)

	save := func(contentType string, body []byte, flags ...string) (code int, files []os.DirEntry) {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", contentType)
			w.Header().Set("Content-Length", strconv.Itoa(len(body)))
			_, _ = w.Write(body)
		}))
		defer proxy.Close()
		dir := t.TempDir()
		args := append([]string{"backup", "save", dir + "/a.snap", "--http-addr", proxy.URL}, flags...)
		code, _, _ = command(t, nil, args...)
		files, err := os.ReadDir(dir)
		require.NoError(t, err)
		return code, files
	}
	multipart := resp.Header.Get("Content-Type")
	code, files := save(multipart, whole)
	require.Zero(t, code)
	require.Len(t, files, 1)

	description := bytes.LastIndex(whole, []byte("Content-Type"))
	for _, size := range []int{0, 100, 300, description - 70, description, description + 60} {
		for _, flags := range [][]string{nil, {"--key-file=" + key}} {
			code, files := save(multipart, whole[:size], flags...)
			assert.Equal(t, 1, code, "%d bytes, %v", size, flags)
			assert.Empty(t, files)
		}
	}
	bare := []byte(n.body("/snapshot")) // the response if the proxy removes the header Accept
	code, files = save("application/octet-stream", bare[:len(bare)-1])
	assert.Equal(t, 1, code)
	assert.Empty(t, files)
}
