//go:build e2e

package compat

import (
	"encoding/json"
	"flag"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

var version = flag.String("write", "", "write the fixtures of this version, such as v0.2.0; needs GNU tar and cp")

// TestWriteFixtures is the generator. It does not replace the fixtures of a version.
func TestWriteFixtures(t *testing.T) {
	if *version == "" {
		t.Skip("runs only with -write")
	}
	dir := filepath.Join(harness.Root(), "test/compat/testdata", *version)
	require.NoDirExists(t, dir)
	for _, kind := range []string{"plain", "encrypted"} {
		fixture(filepath.Join(dir, kind)).write(t)
	}
	harness.Hold(t.Context(), time.Minute+5*time.Second) // the tests need expired.token to have expired
}

// send requires that a request succeeds. header holds names and values alternately.
func send(t *testing.T, c *harness.Client, method, target, body string, header ...string) *harness.Response {
	t.Helper()
	response, err := c.Do(testkit.Context(t), method, target, []byte(body), header...)
	require.NoError(t, err)
	require.NoError(t, response.Want(200))
	return response
}

// signInAndOut logs a sign-out from the console. checkState cannot test its effect, because the
// cookie expires after some hours anyway.
func signInAndOut(t *testing.T, n *harness.Node) {
	t.Helper()
	browser := n.As("")
	defer browser.CloseIdle()
	signedIn := send(t, browser, "POST", "/ui/sign-in", "secret="+management, api.FormHeader, "page")
	cookie, _, _ := strings.Cut(signedIn.Header.Get("Set-Cookie"), ";")
	send(t, browser, "GET", "/ui/keys", "", "Cookie", cookie)
	send(t, browser, "POST", "/ui/sign-out", "", api.FormHeader, "page", "Cookie", cookie)
	refused, err := browser.Do(testkit.Context(t), "GET", "/ui/keys", nil, "Cookie", cookie)
	require.NoError(t, err)
	require.NoError(t, refused.Want(401))
}

func (f fixture) write(t *testing.T) {
	t.Helper()
	require.NoError(t, os.MkdirAll(string(f), 0o755))
	c, n := f.cluster(t)
	konsul := func(args ...string) string { return f.konsul(t, n, args...) }
	if f.keyFile() != "" {
		konsul("keygen", f.keyFile())
	}
	n.SetEnv("KONSUL_ACL_BOOTSTRAP_TOKEN_FILE", secretFile(t))
	n.Start()
	n.WaitReady(testkit.Timeout)

	// TTLs count in cluster time, so they do not expire in the fixtures. Tokens do.
	konsul("kv", "put", "app/color", "blue")
	konsul("kv", "put", "app/deleted", "gone")
	konsul("kv", "put", "app/ttl", "v", "--ttl", "24h")
	send(t, n.Client, "PUT", "/kv/app/binary", "\x00\xff\x01")
	konsul("kv", "put", "large/early", f.largeValue())
	session := konsul("session", "create", "--name", "holder", "--ttl", "24h", "--behavior", "delete")
	konsul("kv", "put", "app/lock", "held", "--acquire", session)
	konsul("service", "register", "web", "--address", "192.0.2.1", "--port", "8080", "--tag", "primary",
		"--meta", "zone=a", "--check-ttl", "24h")
	send(t, n.Client, "PUT", "/acl/policies/app", `{"rules":{"keys":{"app/":"read"}}}`)
	konsul("acl", "token", "create", "--id", "app", "--policy", "app", "--expires-in", tokenLife.String(),
		"--out", f.path("app.token"))
	konsul("acl", "token", "create", "--id", "expired", "--policy", "app", "--expires-in", "1m",
		"--out", f.path("expired.token"))
	former := konsul("session", "create", "--name", "former", "--ttl", "24h", "--lock-delay", "1h")
	konsul("kv", "put", "delayed", "held", "--acquire", former)
	rule, err := json.Marshal(apitest.LoginRule(logintest.New(), "app"))
	require.NoError(t, err)
	send(t, n.Client, "PUT", "/acl/login-rules/ci", string(rule))
	konsul("acl", "token", "create", "--id", "revoked", "--policy", "app")

	hostDir := t.TempDir()
	host := startHost(t, c, hostDir)
	send(t, host.Client, "PUT", "/v1/agent/service/register", `{"Name":"db","Port":5432,"Check":{"TTL":"24h"}}`)
	testkit.Eventually(t, "the host's instance", func() error {
		response, err := n.Get(t.Context(), "/services/db")
		require.NoError(t, err)
		return response.Want(200)
	})
	host.Stop()

	// The later writes are in the increment, and in the log after the Raft snapshot.
	index := regexp.MustCompile(`index (\d+)`).FindStringSubmatch(konsul("backup", "save", f.path("full.snap")))
	require.NotNil(t, index)
	konsul("cluster", "snapshot")
	konsul("kv", "put", "app/color", "green", "--flags", "42")
	konsul("kv", "put", "large/late", f.largeValue())
	konsul("kv", "delete", "app/deleted")
	konsul("kv", "delete", "delayed") // starts its lock delay
	send(t, n.Client, "POST", "/bulk",
		`{"ops":[{"op":"set","key":"bulk/set","value":"v"},{"op":"add","key":"bulk/sum","delta":5}]}`)
	signInAndOut(t, n)
	konsul("acl", "token", "delete", "revoked") // leaves a marker
	konsul("service", "check", "web", "ttl", "--status", "warning", "--output", "slow")
	konsul("backup", "save", f.path("increment.snap"), "--since", index[1])
	writeNoise(t, n) // after the backups, so that they do not have its key
	n.Stop()
	writeLargeChanges(t, n)

	// The preallocated files become sparse, which keeps the archive small.
	require.NoError(t, harness.Shell(`cp -r --sparse=always %[1]q %[2]q && cp %[2]q/host.json %[3]q &&
		tar --sparse --sort=name --owner=0 --group=0 --numeric-owner -czf %[3]q/data.tar.gz -C %[2]q data`,
		n.DataDir, hostDir, string(f)))
}
