package server

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestWarningsAboutWeakerPromises(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir(), "--persistence-sync-writes=false")
	n.stop()
	require.Contains(t, n.output.String(), "sync_writes is off")
	require.Contains(t, n.output.String(), "not a power cut")
}

func TestWarningsAboutAnOpenRaftPort(t *testing.T) {
	t.Parallel()
	n := start(t, []string{"KONSUL_TLS_INSECURE=true"}, "--data-dir="+t.TempDir(), "--raft-bind-addr=0.0.0.0:0",
		"--raft-advertise-addr="+testkit.Addr(t))
	defer n.stop()
	n.logs(openWarning)
	require.Contains(t, n.body("/health"), openWarning)
	require.Contains(t, n.body("/metrics"), "\nkonsul_peer_plaintext_allowed 1\n")
}

func TestWarningsAboutFewOpenFiles(t *testing.T) {
	var was syscall.Rlimit
	require.NoError(t, syscall.Getrlimit(syscall.RLIMIT_NOFILE, &was))
	defer syscall.Setrlimit(syscall.RLIMIT_NOFILE, &was)
	require.NoError(t, syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: 1024, Max: was.Max}))
	n := start(t, quickElection, "--data-dir="+t.TempDir())
	defer n.stop()
	const warning = "this node may open only 1024 files, so it accepts at most 512 connections"
	n.logs(warning)
	require.Contains(t, n.body("/health"), warning)

	if syscall.Setrlimit(syscall.RLIMIT_NOFILE, &syscall.Rlimit{Cur: minFiles, Max: was.Max}) == nil {
		require.Empty(t, startWarnings(n.cfg))
	}
}

// A node without acl.enabled in a cluster with tokens is a way around them.
func TestANodeThatIgnoresTheTokensSaysSo(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	n := start(t, nil, "--data-dir="+dir)
	warnings := func() (r struct{ Warnings []string }) {
		require.NoError(t, json.Unmarshal([]byte(n.body("/health")), &r))
		return r
	}
	require.Empty(t, warnings().Warnings)
	require.NotContains(t, n.output.String(), ignoredTokens)
	admin, err := n.Client().ACL().Bootstrap(t.Context())
	require.NoError(t, err)
	n.logs(ignoredTokens)
	require.Equal(t, []string{ignoredTokens}, warnings().Warnings)
	n.stop()
	again := start(t, nil, "--data-dir="+dir)
	again.logs(ignoredTokens)
	again.stop()

	// With tokens on, DNS reads nothing until it has a policy, and the node says that, too.
	key := filepath.Join(t.TempDir(), "cluster.key")
	require.NoError(t, os.WriteFile(key, []byte(encryption.NewKeyLine()), 0o600))
	n = start(t, nil, "--data-dir="+dir, "--acl-enabled=true", "--tls-cluster-key-file="+key, "--metrics-public=true",
		"--dns-addr=127.0.0.1:0")
	n.logs(emptyDNS)
	require.Equal(t, []string{emptyDNS}, warnings().Warnings)
	rules := wire.Rules{Services: map[string]wire.Level{"web": "read"}}
	_, err = n.client(admin.Secret).ACL().SetPolicy(t.Context(), "dns", "", rules)
	require.NoError(t, err)
	require.Empty(t, warnings().Warnings)
}

func TestANodeReportsATokenFileOfAnotherCluster(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := filepath.Join(t.TempDir(), "admin.token")
	key := filepath.Join(t.TempDir(), "cluster.key")
	require.NoError(t, os.WriteFile(key, []byte(encryption.NewKeyLine()), 0o600))
	startWithNewSecret := func() *testNode {
		require.NoError(t, os.WriteFile(file, []byte(encryption.NewKeyLine()), 0o600))
		return start(t, quickElection, "--data-dir="+dir, "--acl-enabled", "--acl-bootstrap-token-file="+file,
			"--tls-cluster-key-file="+key, "--metrics-public")
	}
	warning := fmt.Sprintf(unknownFirstToken, file)

	n := startWithNewSecret()
	require.NotContains(t, n.body("/health"), warning)
	n.stop()
	require.NotContains(t, n.output.String(), warning)

	n = startWithNewSecret()
	n.logs(warning)
	require.Contains(t, n.body("/health"), warning)
}
