package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestPrintConfigChecksTheFilesWhileTheNodeRuns(t *testing.T) {
	t.Parallel()
	key := encryption.NewKeyLine()
	dir := filepath.Join(t.TempDir(), "data")
	env := []string{
		"KONSUL_DATA_DIR=" + dir, "KONSUL_RAFT_NODE_ID=n1", "KONSUL_ENCRYPTION_KEY_FILE=" + tempFile(t, key),
		"KONSUL_PORT=" + testkit.Port(t), "KONSUL_RAFT_BIND_ADDR=" + testkit.Addr(t),
	}
	n, started := launchProgram(t, env, "--dns-addr=")
	n.address(started)
	check := func(changes ...string) outcome {
		code, stdout, stderr := command(t, env, append(changes, "--print-config")...)
		return outcome{code, stdout, stderr}
	}

	ca := certstest.New(t)
	own, other, expired := ca.Node("localhost"), ca.Node("other"), ca.User("old", -time.Minute)
	cert, certKey := "--tls-cert-file="+own.Cert, "--tls-key-file="+own.Key
	clusterKey := "--tls-cluster-key-file=" + tempFile(t, encryption.NewKeyLine())
	garbage := tempFile(t, "garbage\n")
	for _, c := range []struct {
		changes []string
		want    string
	}{
		{[]string{cert, "--tls-key-file=missing.pem"}, "missing.pem"},
		{[]string{cert, "--tls-key-file=" + other.Key}, "does not match"},
		{[]string{cert, certKey, "--tls-client-ca-file=" + garbage}, garbage},
		{[]string{"--tls-cert-file=" + expired.Cert, "--tls-key-file=" + expired.Key}, "expired"},
		{[]string{"--tls-cluster-key-file=" + garbage}, garbage},
		{
			[]string{"--tls-peer-cert-file=" + own.Cert, "--tls-peer-key-file=" + own.Key, "--tls-peer-ca-file=no.pem"},
			"no.pem",
		},
		{[]string{clusterKey, "--acl-enabled", "--acl-bootstrap-token-file=" + garbage}, "needs one random secret"},
		{[]string{"--persistence-encryption-key-file=" + garbage}, garbage},
		{[]string{"--persistence-encryption-key-file=" + tempFile(t, encryption.NewKeyLine())}, "needs the key"},
		{[]string{"--persistence-encryption-key-file="}, encryption.ErrNoKey.Error()},
		{[]string{"--node-id=n2"}, `belongs to node "n1"`},
	} {
		got := check(c.changes...)
		require.NotZero(t, got.code, c.changes)
		require.Contains(t, got.stderr, c.want, c.changes)
		require.Contains(t, got.stdout, dir, "the configuration is printed all the same")
	}

	// A start would encrypt the data key with the new master key.
	before, err := os.ReadFile(filepath.Join(dir, encryption.File))
	require.NoError(t, err)
	rotated := "--persistence-encryption-key-file=" + tempFile(t, encryption.NewKeyLine()+key)
	got := check(cert, certKey, clusterKey, rotated)
	require.Zero(t, got.code, got.stderr)
	after, err := os.ReadFile(filepath.Join(dir, encryption.File))
	require.NoError(t, err)
	require.Equal(t, before, after)
}

func TestPrintConfigCreatesNothing(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	got := execute(t, "", "--print-config", "--data-dir="+dir+"/data", "--persistence-backup-dir="+dir+"/backups",
		"--backup-destination="+dir+"/schedule", "--audit-file="+dir+"/audit.log",
		"--persistence-encryption-key-file="+tempFile(t, encryption.NewKeyLine()))
	require.Zero(t, got.code, got.stderr)
	created, err := fs.Glob(os.DirFS(dir), "*")
	require.NoError(t, err)
	require.Empty(t, created)
}
