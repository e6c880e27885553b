//go:build !windows

package main

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestAHostAgentRefusesExposedTokenFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(path, []byte("s3cr3t"), 0o600))
	for _, mode := range []os.FileMode{0o600, 0o640} {
		require.NoError(t, os.Chmod(path, mode))
		settings, err := (&hostFlags{tokenFile: path, defaultTokenFile: path}).settings()
		require.NoError(t, err)
		assert.Equal(t, "s3cr3t", settings.Tokens.Agent)
		assert.Equal(t, "s3cr3t", settings.Tokens.Default)
	}
	for _, mode := range []os.FileMode{0o644, 0o660} {
		require.NoError(t, os.Chmod(path, mode))
		for flag, f := range map[string]*hostFlags{
			"--token-file":         {tokenFile: path},
			"--default-token-file": {defaultTokenFile: path},
		} {
			_, err := f.settings()
			require.ErrorContains(t, err, flag+": other users can use the secret in "+path)
			assert.NotContains(t, err.Error(), "s3cr3t")
		}
	}
}

func TestCheckingTheFilesOfAHostAgent(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0") // as by the running agent
	require.NoError(t, err)
	defer taken.Close()
	dir := t.TempDir()
	data, file := filepath.Join(dir, "data"), filepath.Join(dir, "web.hcl")
	check := "host-agent --check --dns-addr= --servers " + testkit.Addr(t) + " --http-addr " + taken.Addr().String() +
		" --data-dir " + data + " --config-dir " + dir
	define := func(text string) { require.NoError(t, os.WriteFile(file, []byte(text), 0o644)) }

	define(`service { name = "web" port = 80 }`)
	require.Empty(t, exits(t, check, 0, ""))
	exits(t, check+" --token-file "+filepath.Join(dir, "none"), exitUsage, "--token-file")
	exits(t, check+" --cacert "+file, exitUsage, file)
	define(`service { name = "web" prot = 80 }`)
	exits(t, check, exitUsage, `web.hcl:1: unknown key "prot"`)
	var many strings.Builder
	for i := range catalog.MaxHostRecords + 1 {
		fmt.Fprintf(&many, "services { name = \"s%d\" }\n", i)
	}
	define(many.String())
	exits(t, check, exitFailed, "a host may have at most")
	require.NoDirExists(t, data)
}

func TestClientCertificatesNeedAChoiceAboutPlainHTTP(t *testing.T) {
	missing := filepath.Join(t.TempDir(), "missing.pem") // so the agent starts in no case
	args := []string{
		"host-agent", "--servers=127.0.0.1:0", "--https-addr=127.0.0.1:0",
		"--tls-cert-file", missing, "--tls-key-file", missing, "--tls-client-ca-file", missing,
	}
	for flag, want := range map[string]string{
		"--dns-addr=":             "does not protect plain HTTP",
		"--http-addr=":            missing,
		"--http-addr=127.0.0.1:0": missing,
	} {
		code, _, stderr := command(t, nil, append(args, flag)...)
		assert.Equal(t, exitUsage, code, flag)
		assert.Contains(t, stderr, want, flag)
	}
}

func TestRootImportsAHostForTheOwnerOfTheDirectory(t *testing.T) {
	needsRoot(t)
	t.Parallel()
	consul, data := t.TempDir(), t.TempDir()
	require.NoError(t, os.Mkdir(filepath.Join(consul, "serf"), 0o700))
	require.NoError(t, os.Chown(data, otherUser, otherUser))
	code, _, stderr := command(t, nil, "host-agent", "import", consul, "--config-dir=", "--data-dir", data)
	require.Zero(t, code, stderr)
	require.FileExists(t, filepath.Join(data, "host.json"))
	require.Empty(t, filesOfRoot(t, data))

	code, _, stderr = command(t, nil, "host-agent", "--servers="+testkit.Addr(t), "--advertise-addr=127.0.0.1",
		"--http-addr=127.0.0.1:0", "--dns-addr=", "--data-dir", data)
	require.Equal(t, 1, code, stderr)
	require.Contains(t, stderr, "sudo -u")
	require.Empty(t, filesOfRoot(t, data))
}

func TestATypoDoesNotSuggestThatAHostLeaves(t *testing.T) {
	_, _, stderr := command(t, nil, "host", "lease")
	require.Contains(t, stderr, "the commands are")
}
