//go:build e2e

package cluster

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore"
	stopped "github.com/neogan74/konsul/raftstore/offline"
	"github.com/neogan74/konsul/test/harness"
)

// The tests in this file follow "Replace the data key" in docs/encryption.md.

const keyFileVariable = "KONSUL_ENCRYPTION_KEY_FILE"

func TestTheDataKeyIsReplacedNodeByNode(t *testing.T) {
	harness.Parallel(t)
	oldKey, newKey := newKeyFile(t), newKeyFile(t)
	c := harness.New(t, harness.Options{Nodes: 3, Env: settings(keyFileVariable, oldKey)})
	for _, n := range c.Nodes {
		n.SetEnv("KONSUL_RAFT_NODE_ID", n.Name)
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	load := c.StartWriters("load/", 2, 200)
	var stolen []stolenKeys
	for _, n := range c.Nodes {
		load.Run(t, 0)
		keys := steal(t, oldKey, n.DataDir)
		stolen = append(stolen, keys)

		n.Stop()
		mustRun(t, n, "cluster", "reset", "--yes", "--data-dir", n.DataDir, "--http-addr", c.Other(n).HTTP)
		n.SetEnv(keyFileVariable, newKey)
		n.Start()
		n.WaitReady(testkit.Timeout)
		quarantined, err := filepath.Glob(filepath.Join(n.DataDir, "damaged-*"))
		require.NoError(t, err)
		require.Len(t, quarantined, 1)
		require.Subset(t, keys.open(t, quarantined[0]), []string{"engine", "log"})
		require.NoError(t, os.RemoveAll(quarantined[0]))
	}
	load.Run(t, 0)
	load.Stop()
	c.Verify(t, load.Ledger)
	c.SameDigest()
	requireOnlyNewKeys(t, c, newKey, stolen)
}

func TestTheDataKeyOfASingleNodeIsReplaced(t *testing.T) {
	harness.Parallel(t)
	oldKey, newKey := newKeyFile(t), newKeyFile(t)
	c := harness.Start(t, harness.Options{Env: settings(keyFileVariable, oldKey)})
	n := c.Nodes[0]
	keys := steal(t, oldKey, n.DataDir)
	load := c.StartWriters("load/", 2, 200)
	load.Run(t, 0)
	load.Stop()

	backup, away := filepath.Join(n.Dir, "move.snap"), filepath.Join(n.Dir, "away")
	both := filepath.Join(t.TempDir(), "both.key")
	require.NoError(t, os.WriteFile(both, append(read(t, newKey), read(t, oldKey)...), 0o600))
	mustRun(t, n, "backup", "save", backup, "--key-file", both, "--http-addr", n.HTTP)
	n.Stop()
	require.NoError(t, os.Rename(n.DataDir, away))
	n.SetEnv(keyFileVariable, newKey)
	out, err := offlineWith(n, []string{keyFileVariable + "=" + newKey, "KONSUL_RAFT_BIND_ADDR=" + n.Raft},
		"backup", "restore", backup, "--data-dir", n.DataDir)
	require.NoError(t, err, out)
	n.Start()
	n.WaitReady(testkit.Timeout)
	require.NoError(t, os.RemoveAll(away))

	c.Verify(t, load.Ledger)
	requireOnlyNewKeys(t, c, newKey, []stolenKeys{keys})
}

// requireOnlyNewKeys stops the nodes. It checks that the keys stolen from each node open none of
// its files, and that the same attempts succeed with its present keys.
func requireOnlyNewKeys(t *testing.T, c *harness.Cluster, newKey string, stolen []stolenKeys) {
	t.Helper()
	for _, n := range c.Nodes {
		mustRun(t, n, "backup", "save", "--on-node", "new.snap", "--http-addr", n.HTTP)
	}
	mustRun(t, c.Nodes[0], "cluster", "snapshot", "--http-addr", c.Addresses())
	for _, n := range c.Nodes {
		n.Stop()
	}
	var opened []string
	for i, n := range c.Nodes {
		opened = append(opened, steal(t, newKey, n.DataDir).open(t, n.DataDir)...)
		require.Empty(t, stolen[i].open(t, n.DataDir), n.Name)
	}
	require.Subset(t, opened, []string{"data key", "snapshot", "backup", "engine", "log"})
}

// stolenKeys are the keys of an attacker who has copied a node's key file and its encryption.File.
type stolenKeys struct {
	master *encryption.Keys
	data   *encryption.Directory
	file   []byte
}

func steal(t *testing.T, keyFile, dataDir string) stolenKeys {
	t.Helper()
	master, err := encryption.ReadKeyFile(keyFile)
	require.NoError(t, err)
	data, _, err := encryption.OpenDirectory(dataDir, master, false)
	require.NoError(t, err)
	return stolenKeys{master, data, read(t, filepath.Join(dataDir, encryption.File))}
}

// open returns the kinds of data that the keys decrypt in a data directory that no node uses any
// more.
func (k stolenKeys) open(t *testing.T, dataDir string) []string {
	t.Helper()
	opened := k.openFiles(t, dataDir)
	if db, err := mvcc.Open(mvcc.Options{Dir: dataDir, EncryptionKey: k.data.EngineKey()}, nil); err == nil {
		require.NoError(t, db.Close())
		opened = append(opened, "engine")
	}
	// The plan of a recovery reads the log.
	require.NoError(t, os.WriteFile(filepath.Join(dataDir, encryption.File), k.file, 0o600))
	planned := errors.New("planned")
	cfg := raftstore.Config{DataDir: dataDir, Encryption: k.master}
	_, err := stopped.Recover(t.Context(), cfg, "127.0.0.1:1", "", func(stopped.Recovery) error { return planned })
	if errors.Is(err, planned) {
		return append(opened, "log")
	}
	require.ErrorContains(t, err, "log entry")
	return opened
}

// openFiles tries the keys on each file in dataDir, and in the backup directory beside it.
func (k stolenKeys) openFiles(t *testing.T, dataDir string) (opened []string) {
	t.Helper()
	require.NoError(t, filepath.WalkDir(filepath.Dir(dataDir), func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return nil //nolint:nilerr // a running node has removed it
		}
		if d.IsDir() {
			if _, _, err := encryption.OpenDirectory(path, k.master, false); err == nil {
				opened = append(opened, "data key")
			}
			return nil
		}
		for kind, keys := range map[string]*encryption.FileKeys{
			"snapshot": k.data.Files(),
			"backup":   k.master.Files(),
		} {
			if decrypts(keys, path) {
				opened = append(opened, kind)
			}
		}
		return nil
	}))
	return opened
}

func decrypts(keys *encryption.FileKeys, path string) bool {
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	_, err = keys.Reader(io.LimitReader(f, 64<<10)) // the header has the file's key
	return err == nil
}

func newKeyFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "konsul.key")
	require.NoError(t, os.WriteFile(path, []byte(encryption.NewKeyLine()), 0o600))
	return path
}

func mustRun(t *testing.T, n *harness.Node, args ...string) {
	t.Helper()
	out, err := offline(n, args...)
	require.NoError(t, err, out)
}
