//go:build e2e

package compat

import (
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// early returns a file from before format 6 was final: the data directory of a node, the backup
// that the node saved before it stopped, or its key. Commit 2e89672b wrote it, unless the name has
// another one.
func early(name string) string { return filepath.Join(harness.Root(), "test/compat/testdata", name) }

// contents returns the files below dir.
func contents(t *testing.T, dir string) map[string]string {
	t.Helper()
	all := map[string]string{}
	require.NoError(t, filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		var content []byte
		if err == nil && !entry.IsDir() {
			content, err = os.ReadFile(path)
		}
		all[path] = string(content)
		return err
	}))
	return all
}

func TestAnEarlyDirectoryIsRefusedUnchanged(t *testing.T) {
	t.Parallel()
	_, n := fixture("").cluster(t)
	parent := t.TempDir()
	require.NoError(t, harness.Shell("tar -xzof %q -C %q", early("early-data.tar.gz"), parent))
	before := contents(t, parent)
	for _, args := range [][]string{
		{"agent", "--port=0", "--dns-addr=", "--raft-bind-addr=127.0.0.1:0"},
		{"cluster", "reset", "--yes", "--http-addr", n.HTTP},
		{"cluster", "recover", "--yes"},
		{"cluster", "recover", "--yes", "--skip", "3"},
		{"acl", "bootstrap", "--reset"},
		{"backup", "restore", early("early.snap")},
	} {
		cmd := exec.CommandContext(testkit.Context(t), n.Binary(), append(args, "--data-dir", "data")...)
		cmd.Dir, cmd.Env = parent, []string{}
		out, err := cmd.CombinedOutput()
		require.Error(t, err, args)
		assert.Regexp(t, "development version.*konsul backup save.*konsul backup restore", string(out), args)
		assert.NotRegexp(t, "damaged|cluster reset --", string(out), args)
		require.True(t, assert.ObjectsAreEqual(before, contents(t, parent)), "%v has changed the files", args)
	}
}

// These directories differ from the final format in their history: the first in every block, the
// second only in the summaries, which are encrypted.
func TestADirectoryWithAnEarlyHistoryIsRefusedUnchanged(t *testing.T) {
	t.Parallel()
	key, err := os.ReadFile(early("early-65f27e92.key"))
	require.NoError(t, err)
	keyFile := filepath.Join(t.TempDir(), "key") // see privateCopy
	require.NoError(t, os.WriteFile(keyFile, key, 0o600))
	for commit, env := range map[string][]string{
		"8f77c3d8": {},
		"65f27e92": {"KONSUL_ENCRYPTION_KEY_FILE=" + keyFile},
	} {
		_, n := fixture("").cluster(t)
		parent := t.TempDir()
		require.NoError(t, harness.Shell("tar -xzof %q -C %q", early("early-"+commit+".tar.gz"), parent))
		before := contents(t, parent)
		for _, args := range [][]string{
			{"agent", "--port=0", "--dns-addr=", "--raft-bind-addr=127.0.0.1:0"},
			{"cluster", "recover", "--yes"},
		} {
			cmd := exec.CommandContext(testkit.Context(t), n.Binary(), append(args, "--data-dir", "data")...)
			cmd.Dir, cmd.Env = parent, env
			out, err := cmd.CombinedOutput()
			require.Error(t, err, commit, args)
			assert.Regexp(t, "development version.*konsul backup save.*konsul backup restore", string(out), commit)
			assert.NotContains(t, string(out), "damaged", commit)
			require.True(t, assert.ObjectsAreEqual(before, contents(t, parent)), "%v has changed %s", args, commit)
		}
	}
}

func TestAnEarlyBackupIsRestored(t *testing.T) {
	t.Parallel()
	f := fixture("")
	_, n := f.cluster(t)
	f.konsul(t, n, "backup", "restore", early("early.snap"), "--data-dir", n.DataDir, "--node-id", "n1")
	n.Start()
	n.WaitReady(testkit.Timeout)
	get(t, n.Client, "/kv", 200, `["app/binary","app/color","app/lock","app/ttl","other"]`)
	get(t, n.Client, "/kv/app/color", 200, `"value":"green"`, `"flags":42`, `"author":"bootstrap"`)
	get(t, n.Client, "/kv/app/binary?raw=true", 200, "\x00\xff\x01")
	get(t, n.Client, "/kv/app/lock", 200, `"session":"`)
	get(t, n.Client, "/kv/other?raw=true", 200, "largelarge")
	get(t, n.Client, "/services/web", 200, `"192.0.2.1"`, `8080`, `"primary"`, `"zone":"a"`)
	get(t, n.Client, "/acl/login-rules/ci", 200, `"audience":"konsul"`, `"policies":["app"]`)
}
