package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

// consul sends a request as a program written for Consul does.
func (n *testNode) consul(method, path, body string) string {
	n.t.Helper()
	req, err := http.NewRequest(method, n.url+"/v1/"+path, strings.NewReader(body))
	require.NoError(n.t, err)
	resp, err := n.http.Do(req)
	require.NoError(n.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(n.t, err)
	require.Equal(n.t, http.StatusOK, resp.StatusCode, "%s %s: %s", method, path, text)
	return strings.TrimSpace(string(text))
}

// TestMovingOver copies from a real node's /v1 to another one, in the steps of
// docs/migration.md.
func TestMovingOver(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	from, to := start(t, nil, "--data-dir="+t.TempDir()), start(t, nil, "--data-dir="+t.TempDir())
	state := filepath.Join(t.TempDir(), "copied.json")
	copying := func(status int, args ...string) string {
		t.Helper()
		code, stdout, stderr := command(t, nil,
			append([]string{"import", "--from-consul", from.url, "--http-addr", to.url}, args...)...)
		require.Equal(t, status, code, "%s%s", stdout, stderr)
		return stdout + stderr
	}
	from.consul("PUT", "kv/app/a?flags=42", "1")
	from.consul("PUT", "kv/app/b", "1")
	from.consul("PUT", "kv/app/c", "1")
	code, session, stderr := command(t, nil, "session", "create", "--http-addr", from.url)
	require.Zero(t, code, stderr)
	from.consul("PUT", "kv/app/leader?acquire="+strings.TrimSpace(session), "node-7")

	require.Regexp(t, `^left behind in Consul:\n  sessions: unnamed on .*\n`+
		`1 locked in Consul \(locks are not copied\):\n  app/leader\nwould have copied 4 keys, 0 are unchanged\n$`,
		copying(0, "--dry-run", "--state", state))
	require.NoFileExists(t, state)
	require.Contains(t, copying(0, "--state", state, "-m", "the move"), "copied 4 keys, 0 are unchanged\n")
	_, log, _ := command(t, nil, "kv", "log", "--http-addr", to.url)
	require.Contains(t, log, "the move")
	require.Contains(t, to.consul("GET", "kv/app/a", ""), `"Flags":42,"Value":"MQ=="`)
	require.NotContains(t, to.consul("GET", "kv/app/leader", ""), "Session")
	info, err := os.Stat(state)
	require.NoError(t, err)
	require.Equal(t, os.FileMode(0o600), info.Mode().Perm())

	from.consul("PUT", "kv/app/b", "2")
	from.consul("DELETE", "kv/app/c", "")
	to.consul("PUT", "kv/app/a", "moved") // by a program that uses Konsul already
	require.Contains(t, copying(0, "--state", state), "deleted in Consul but still here (see --delete): 1 key\n")
	require.Contains(t, copying(0, "--state", state, "--delete"), "copied 0 keys, 3 are unchanged, deleted 1\n")
	require.Equal(t, "moved", to.consul("GET", "kv/app/a?raw", ""))
	require.Equal(t, "2", to.consul("GET", "kv/app/b?raw", ""))
	require.Equal(t, `["app/a","app/b","app/leader"]`, to.consul("GET", "kv/?keys", ""))

	require.Contains(t, copying(0, "--json"), `"kv":1,"unchanged":2,`) // without the file everything is as in Consul
	require.Equal(t, "1", to.consul("GET", "kv/app/a?raw", ""))

	for _, c := range []struct {
		args []string
		says string
	}{
		{[]string{"--delete"}, "--delete needs --state"},
		{[]string{"file.json"}, "exclude each other"},
	} {
		require.Contains(t, copying(2, c.args...), c.says)
	}
	require.NoError(t, os.WriteFile(state, []byte(`{"kv":{}}`), 0o600))
	require.Contains(t, copying(1, "--state", state), "not a state file of konsul import")
	text, err := os.ReadFile(state)
	require.NoError(t, err)
	require.Equal(t, `{"kv":{}}`, string(text))
}

func TestAMissingTokenFileOfConsul(t *testing.T) {
	t.Setenv("CONSUL_HTTP_TOKEN_FILE", filepath.Join(t.TempDir(), "none"))
	exits(t, "import --from-consul "+testkit.Addr(t), 2, "CONSUL_HTTP_TOKEN_FILE: open")
}

// TestMovingServices copies services between the catalogs of real nodes.
func TestMovingServices(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	named := func(name string) *testNode {
		n := start(t, nil, "--data-dir="+t.TempDir(), "--node-name="+name)
		testkit.Until(t, "the node to register itself", func() bool {
			return strings.Contains(n.consul("GET", "catalog/services", ""), `"consul"`)
		})
		return n
	}
	from, to := named("k1"), named("k1-server")
	state := filepath.Join(t.TempDir(), "copied.json")
	copying := func(want string, args ...string) {
		t.Helper()
		code, stdout, stderr := command(t, nil,
			append([]string{"import", "--from-consul", from.url, "--http-addr", to.url, "--state", state}, args...)...)
		require.Zero(t, code, stderr)
		require.Equal(t, want, strings.Replace(stdout, "copied 0 keys, 0 are unchanged\n", "", 1))
	}
	same := func(path string) string {
		t.Helper()
		indexes := regexp.MustCompile(`,"(Create|Modify)Index":\d+`)
		want := indexes.ReplaceAllString(from.consul("GET", path, ""), "")
		got := indexes.ReplaceAllString(to.consul("GET", path, ""), "")
		require.JSONEq(t, want, got)
		return got
	}
	from.consul("PUT", "catalog/register", `{"Node":"db-host","Address":"10.0.0.9","NodeMeta":{"rack":"7"},
		"Service":{"ID":"db-1","Service":"db","Port":5432,"Tags":["main"],"Weights":{"Passing":3,"Warning":1}},
		"Checks":[{"CheckID":"ping","Status":"passing"},
		{"CheckID":"up","Status":"warning","ServiceID":"db-1",
		"Definition":{"TCP":"10.0.0.9:5432","Interval":"10s"}}]}`)
	from.consul("PUT", "agent/service/register",
		`{"ID":"web-1","Name":"web","Port":80,"Check":{"TTL":"1h","Status":"passing"}}`)
	copying("registered 2 service instances, 0 are unchanged\nregistered 2 nodes, 0 are unchanged\n")
	require.Contains(t, same("health/service/db"), `"rack":"7"`)
	require.Contains(t, to.consul("GET", "health/service/web?passing", ""), `"ID":"web-1"`)
	const sameNodes = "registered 0 nodes, 2 are unchanged\n"
	copying("registered 0 service instances, 2 are unchanged\n" + sameNodes)

	namesake := named("k1")
	exits(t, "import --from-consul "+from.url+" --http-addr "+namesake.url, exitFailed,
		"node k1 with its services: a server of Konsul has this name")
	require.JSONEq(t, `{"consul":[],"db":["main"]}`, namesake.consul("GET", "catalog/services", ""))

	from.consul("PUT", "catalog/deregister", `{"Node":"db-host","CheckID":"up"}`)
	from.consul("PUT", "agent/service/deregister/web-1", "")
	const oneGone = "deleted in Consul but still here (see --delete): 1 service instance\n"
	copying(oneGone + "registered 1 service instance, 0 are unchanged\n" + sameNodes)
	require.NotContains(t, same("health/service/db"), `"up"`)

	// web-1 has moved to the server, and db-1 is gone.
	to.consul("PUT", "agent/service/register", `{"ID":"web-1","Name":"web","Port":80}`)
	from.consul("PUT", "catalog/deregister", `{"Node":"db-host","ServiceID":"db-1"}`)
	copying("registered 0 service instances, 0 are unchanged, deregistered 2\n"+sameNodes, "--delete")
	require.JSONEq(t, "[]", to.consul("GET", "catalog/service/web?filter=Node==k1", ""))
	require.JSONEq(t, `{"consul":[],"web":[]}`, to.consul("GET", "catalog/services", ""))
}

// compressedArchive returns a tar archive of files with random content, compressed with gzip.
func compressedArchive(t *testing.T, size int64, names ...string) []byte {
	t.Helper()
	var out bytes.Buffer
	compressed := gzip.NewWriter(&out)
	archive := tar.NewWriter(compressed)
	for _, name := range names {
		require.NoError(t, archive.WriteHeader(&tar.Header{Name: name, Size: size}))
		_, err := io.CopyN(archive, rand.Reader, size)
		require.NoError(t, err)
	}
	require.NoError(t, archive.Close())
	require.NoError(t, compressed.Close())
	return out.Bytes()
}

func TestASnapshotOfConsulIsRecognized(t *testing.T) {
	t.Parallel()
	const advice = "konsul import --from-consul"
	n := start(t, quickElection, "--data-dir="+t.TempDir())
	file := filepath.Join(t.TempDir(), "consul.snap")
	for _, c := range []struct {
		content  []byte
		isConsul bool
		says     string // of an import
	}{
		{compressedArchive(t, 10, "meta.json", "state.bin", "SHA256SUMS"), true, "a snapshot of Consul"},
		{compressedArchive(t, 30_000, "meta.json", "state.bin", "SHA256SUMS"), true, "a snapshot of Consul"},
		{compressedArchive(t, 10, "other"), false, "unpack it with gunzip"},
	} {
		require.NoError(t, os.WriteFile(file, c.content, 0o600))
		for _, attempt := range []struct {
			args []string
			code int
			says string
		}{
			{[]string{"import", "--http-addr", n.url}, exitUsage, c.says},
			{[]string{"backup", "inspect"}, exitFailed, "not a konsul snapshot"},
			{[]string{"backup", "restore", "--yes", "--http-addr", n.url}, exitFailed, "not a konsul snapshot"},
			{[]string{"backup", "restore", "--data-dir", t.TempDir()}, exitFailed, "not a konsul snapshot"},
		} {
			code, stdout, stderr := command(t, nil, append(attempt.args, file)...)
			require.Equal(t, attempt.code, code, "%v: %s", attempt.args, stderr)
			require.Contains(t, stderr, attempt.says, attempt.args)
			require.Equal(t, c.isConsul, strings.Contains(stdout+stderr, advice), "%v: %s", attempt.args, stderr)
		}
		for path, method := range map[string]string{"/v1/snapshot": "PUT", "/snapshot": "PUT", "/import": "POST"} {
			req, err := http.NewRequest(method, n.url+path, bytes.NewReader(c.content))
			require.NoError(t, err)
			resp, err := n.http.Do(req)
			require.NoError(t, err)
			text, err := io.ReadAll(resp.Body)
			require.NoError(t, err)
			require.NoError(t, resp.Body.Close())
			require.Equal(t, c.isConsul, strings.Contains(string(text), advice), "%s: %s", path, text)
		}
	}
}
