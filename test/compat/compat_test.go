//go:build e2e

// Package compat tests that the program reads the files of every released version. Each directory
// of testdata has the files that one version wrote. They never change after its release.
package compat

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// management is the secret of the first token in all fixtures.
const management = "the-management-token-of-the-fixtures"

// fixture is a directory with data.tar.gz, full.snap, increment.snap, app.token and host.json. An
// encrypted one also has encryption.key. From format 7 on there is also expired.token.
type fixture string

func (f fixture) path(name string) string { return filepath.Join(string(f), name) }

// keyFile returns "" for an unencrypted fixture.
func (f fixture) keyFile() string {
	if filepath.Base(string(f)) != "encrypted" {
		return ""
	}
	return f.path("encryption.key")
}

// cluster returns a stopped cluster of one with the fixture's settings.
func (f fixture) cluster(t *testing.T) (*harness.Cluster, *harness.Node) {
	t.Helper()
	c := harness.New(t, harness.Options{Env: map[string]string{
		"KONSUL_RAFT_NODE_ID": "n1", "KONSUL_NODE_NAME": "n1",
		"KONSUL_ACL_ENABLED": "true", "KONSUL_TLS_CLUSTER_KEY_FILE": harness.ClusterSecret(t),
	}})
	n := c.Nodes[0]
	n.SetEnv("KONSUL_ENCRYPTION_KEY_FILE", f.keyFile())
	n.Token = management
	return c, n
}

// unpack gives a stopped node the fixture's data directory.
func (f fixture) unpack(t *testing.T, n *harness.Node) {
	t.Helper()
	require.NoError(t, harness.Shell("tar -xzof %q -C %q", f.path("data.tar.gz"), n.Dir))
}

// konsul runs a command with the fixture's key and the management token.
func (f fixture) konsul(t *testing.T, n *harness.Node, args ...string) string {
	t.Helper()
	cmd := exec.CommandContext(testkit.Context(t), n.Binary(), args...)
	cmd.Env = []string{
		"KONSUL_HTTP_ADDR=" + n.HTTP, "KONSUL_TOKEN=" + management, "KONSUL_ENCRYPTION_KEY_FILE=" + f.keyFile(),
	}
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	require.NoError(t, err, "%v: %s", args, &stderr)
	return strings.TrimSpace(string(out))
}

// startHost starts the agent of the host app1 on a data directory.
func startHost(t *testing.T, c *harness.Cluster, dir string) *harness.Node {
	t.Helper()
	host := c.StartHostAgent("app1", "--data-dir", dir, "--token-file", secretFile(t), "--advertise-addr", "192.0.2.7")
	host.Token = management
	return host
}

func secretFile(t *testing.T) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(path, []byte(management), 0o600))
	return path
}

func forEachFixture(t *testing.T, test func(*testing.T, fixture)) {
	t.Helper()
	t.Parallel()
	dirs, err := filepath.Glob(filepath.Join(harness.Root(), "test/compat/testdata/*/*"))
	require.NoError(t, err)
	require.NotEmpty(t, dirs)
	for _, dir := range dirs {
		t.Run(filepath.Base(filepath.Dir(dir))+"/"+filepath.Base(dir), func(t *testing.T) {
			t.Parallel()
			test(t, privateCopy(t, dir))
		})
	}
}

// privateCopy copies a fixture into files with mode 0600. The modes of checked-out files depend on
// the umask, and the program refuses a key that other users can write.
func privateCopy(t *testing.T, dir string) fixture {
	t.Helper()
	f := fixture(filepath.Join(t.TempDir(), filepath.Base(filepath.Dir(dir)), filepath.Base(dir)))
	require.NoError(t, os.MkdirAll(string(f), 0o700))
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	for _, file := range files {
		content, err := os.ReadFile(filepath.Join(dir, file.Name()))
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(f.path(file.Name()), content, 0o600))
	}
	return f
}

// get checks the status of a read and parts of its body. It waits through an election.
func get(t *testing.T, c *harness.Client, target string, status int, parts ...string) {
	t.Helper()
	var response *harness.Response
	testkit.Eventually(t, target, func() (err error) {
		response, err = c.Get(testkit.Context(t), target)
		if err == nil && response.Status >= 500 {
			return response.Err()
		}
		return err
	})
	assert.NoError(t, response.Want(status))
	for _, part := range parts {
		assert.Contains(t, string(response.Body), part, target)
	}
}

// pastValues returns the values of a key that the history has.
func pastValues(t *testing.T, c *harness.Client, key string) (values []string) {
	t.Helper()
	read := func(target string, result any) {
		response, err := c.Get(testkit.Context(t), target)
		require.NoError(t, err)
		require.NoError(t, response.Want(200))
		require.NoError(t, response.JSON(result))
	}
	var log struct {
		Changes []struct {
			Index uint64
			Kind  string
		}
	}
	read("/changes?key="+key, &log)
	for _, change := range log.Changes {
		if change.Kind != "deleted" {
			var entry struct{ Value string }
			read(fmt.Sprintf("/kv/%s?at=%d", key, change.Index), &entry)
			values = append(values, entry.Value)
		}
	}
	return values
}

// largeValue returns a value that the engine stores as a blob. Except in the first two fixtures, it
// is large enough for the stub to have the record's head.
func (f fixture) largeValue() string {
	if version := filepath.Base(filepath.Dir(string(f))); version == "v0.1.0" || version == "format-7" {
		return strings.Repeat("large", 1000)
	}
	return strings.Repeat("large", 3000)
}

// checkState compares a node with the writes of TestWriteFixtures.
func (f fixture) checkState(t *testing.T, n *harness.Node) {
	t.Helper()
	get(t, n.Client, "/kv", 200,
		`["app/binary","app/color","app/lock","app/ttl","bulk/set","bulk/sum","large/early","large/late"]`)
	get(t, n.Client, "/kv/app/color", 200, `"value":"green"`, `"flags":42`, `"author":"bootstrap"`)
	get(t, n.Client, "/kv/app/binary?raw=true", 200, "\x00\xff\x01")
	get(t, n.Client, "/kv/app/ttl", 200, `"expires_in"`)
	get(t, n.Client, "/kv/large/early?raw=true", 200, f.largeValue())
	get(t, n.Client, "/kv/large/late?raw=true", 200, f.largeValue())
	// An entry compares only the head.
	early, err := n.Read(testkit.Context(t), "large/early", "")
	require.NoError(t, err)
	send(t, n.Client, "PUT", fmt.Sprint("/kv/large/early?cas=", early.ModifyIndex), f.largeValue())
	set, err := n.Read(testkit.Context(t), "bulk/set", "")
	require.NoError(t, err)
	// Only the writes of a bulk entry share their index.
	get(t, n.Client, "/kv/bulk/sum", 200, `"value":"5"`, fmt.Sprintf(`"modify_index":%d,`, set.ModifyIndex))
	lock, err := n.Read(testkit.Context(t), "app/lock", "")
	require.NoError(t, err)
	require.NotEmpty(t, lock.Session)
	get(t, n.Client, "/sessions/"+lock.Session, 200, `"name":"holder"`, `"behavior":"delete"`, `"owner":"bootstrap"`)
	get(t, n.Client, "/acl/login-rules/ci", 200, `"audience":"konsul"`, `"team":"shop"`,
		`"policies":["app"]`, "Ed25519")
	get(t, n.Client, "/services/web", 200, `"192.0.2.1"`, `8080`, `"primary"`, `"zone":"a"`)
	get(t, n.Client, "/services/web/checks", 200, `"warning"`, `"slow"`)
	get(t, n.Client, "/v1/health/service/db", 200, `"Node":"app1"`, `"192.0.2.7"`, `"Port":5432`, `"serfHealth"`)

	f.checkTokens(t, n)
	if f.header(t).Format >= logformat.V7 {
		response, err := n.Do(testkit.Context(t), "PUT", "/kv/delayed?acquire="+lock.Session, nil)
		require.NoError(t, err)
		assert.Contains(t, string(response.Body), `"lock_delay"`)
	}

	written, err := harness.AcrossElections(func(ctx context.Context) (harness.Written, error) {
		return n.Put(ctx, "new", nil, "")
	})
	require.NoError(t, err)
	assert.Greater(t, written.ModifyIndex, lock.ModifyIndex)
}

// tokenLife is that of app.token. It was 30 days in format 6.
const tokenLife = 3650 * 24 * time.Hour

// header returns the header of the fixture's last backup.
func (f fixture) header(t *testing.T) snapshot.Header {
	t.Helper()
	// The encrypted fixture of a version was written seconds after the plain one.
	version := filepath.Base(filepath.Dir(string(f)))
	file, err := os.Open(filepath.Join(harness.Root(), "test/compat/testdata", version, "plain/increment.snap"))
	require.NoError(t, err)
	defer file.Close()
	backup, err := snapshot.NewReader(file)
	require.NoError(t, err)
	return backup.Header()
}

// checkTokens checks that tokens have aged while the fixture was stored.
func (f fixture) checkTokens(t *testing.T, n *harness.Node) {
	t.Helper()
	as := func(file string) *harness.Client {
		secret, err := os.ReadFile(f.path(file))
		require.NoError(t, err)
		c := n.As(strings.TrimSpace(string(secret)))
		t.Cleanup(c.CloseIdle)
		return c
	}
	h, life := f.header(t), 30*24*time.Hour
	if h.Format >= logformat.V7 {
		life = tokenLife
		get(t, as("expired.token"), "/acl/self", 401)
	}
	app := as("app.token")
	if left := time.Until(time.Unix(0, h.CreatedAt).Add(life)); left > time.Hour {
		get(t, app, "/acl/self", 200, `"id":"app"`, `"name":"app"`, `"expires_in"`)
		get(t, app, "/kv", 200, `["app/binary","app/color","app/lock","app/ttl"]`)
	} else if left < -time.Hour {
		get(t, app, "/acl/self", 401)
	}
}

func TestDataDirectoriesOpen(t *testing.T) {
	forEachFixture(t, func(t *testing.T, f fixture) {
		c, n := f.cluster(t)
		f.unpack(t, n)
		blobs, err := filepath.Glob(filepath.Join(n.DataDir, "engine/*/*.blob"))
		require.NoError(t, err)
		require.NotEmpty(t, blobs)
		n.Start()
		n.WaitReady(testkit.Timeout)
		f.undoLargeChanges(t, n)
		f.undoNoise(t, n)
		f.checkState(t, n)
		assert.Subset(t, pastValues(t, n.Client, "app/color"), []string{"blue", "green"})
		assert.Contains(t, pastValues(t, n.Client, "app/deleted"), "gone")
		undoStoredChanges(t, n)

		dir := t.TempDir()
		require.NoError(t, harness.Shell("cp %q %q", f.path("host.json"), dir))
		host := startHost(t, c, dir)
		get(t, host.Client, "/v1/agent/services", 200, `"Service":"db"`, `"Port":5432`)
		get(t, host.Client, "/v1/agent/checks", 200, `"CheckID":"service:db"`, `"Type":"ttl"`)
		// While the old lease is valid, the servers accept only an agent with the same id.
		testkit.Until(t, "the host's lease", func() bool {
			return strings.Contains(host.Log(1<<16), "the host is in the catalog")
		})
	})
}

// The node of a fixture has stopped cleanly, so its next start applies no old entry. Without its
// engine it must restore the snapshot and replay the log.
func TestLogsAreReplayed(t *testing.T) {
	forEachFixture(t, func(t *testing.T, f fixture) {
		_, n := f.cluster(t)
		f.unpack(t, n)
		require.NoError(t, os.RemoveAll(filepath.Join(n.DataDir, "engine")))
		n.Start()
		n.WaitReady(testkit.Timeout)
		f.undoLargeChanges(t, n)
		f.undoNoise(t, n)
		f.checkState(t, n)
	})
}

func TestBackupsAreRestored(t *testing.T) {
	forEachFixture(t, func(t *testing.T, f fixture) {
		_, n := f.cluster(t)
		f.konsul(t, n, "backup", "restore", f.path("full.snap"), f.path("increment.snap"), "--data-dir", n.DataDir,
			"--node-id", "n1")
		n.Start()
		n.WaitReady(testkit.Timeout)
		f.checkState(t, n)
		undoOverRestored(t, n)
	})
}
