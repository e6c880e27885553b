package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTheDryRunOfAHostNamesEverySetting(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	dryRun := func(wantCode int, lines ...string) {
		t.Helper()
		code, stdout, stderr := command(t, nil, "host-agent", "import", dir, "--dry-run",
			"--config-dir", filepath.Join(dir, "conf"), "--data-dir", filepath.Join(dir, "new"))
		require.Equal(t, wantCode, code, stdout+stderr)
		require.NotContains(t, stdout+stderr, "s3cret")
		for _, line := range lines {
			require.Contains(t, stdout, line)
		}
	}
	write("serf/local.snapshot", "")
	write("services/1", `{"Service":{"Service":"from-a-request"}}`)
	write("acl-tokens.json", `{"default":"s3cret"}`)
	write("conf/a.hcl", `node_meta { rack = "r1" }
		acl { enabled = true }
		acl { tokens { agent = "s3cret" config_file_service_registration = "s3cret" } }
		encrypt = "s3cret"`)
	write("conf/b.json", `{"ports": {"dns": 53, "grpc": 8502}, "telemetry": {"statsd_address": "s3cret"}}`)
	write("conf/db.hcl", `service { name = "db" token = "s3cret" check { ttl = "1m" token = "s3cret" } }`)
	write("conf/web.json.txt", `{"service": {"name": "web", "token": "s3cret"}}`)
	const none = ": the host agent has no such setting"
	dryRun(0,
		"skipped: "+filepath.Join(dir, "conf", "web.json.txt")+": only files named *.json or *.hcl",
		"a.hcl:1: node_meta: use --node-meta",
		"a.hcl:2: acl.enabled"+none,
		"a.hcl:3: acl.tokens.agent: use --token-file",
		"a.hcl:3: acl.tokens.config_file_service_registration: set token",
		"a.hcl:4: encrypt"+none,
		"b.json:1: ports.dns: use --dns-addr",
		"b.json:1: ports.grpc"+none,
		"b.json:1: telemetry"+none,
		"db.hcl:1: token"+none,
		"acl-tokens.json:1: acl.tokens.default: use --default-token-file")

	const lost = `db.hcl:1: service "db" loses its token`
	write("conf/db.hcl", `service { name = "db" }`)
	dryRun(1, lost)
	write("conf/a.hcl", `acl { tokens { config_file_service_registration = "" } }`)
	dryRun(0)
	write("acl-tokens.json", `{"config_file_service_registration":"s3cret"}`)
	dryRun(1, lost)
}
