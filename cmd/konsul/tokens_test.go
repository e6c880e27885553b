package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// firstToken creates the first management token and returns the file with its secret.
func firstToken(t *testing.T, n *testNode) string {
	t.Helper()
	file := filepath.Join(t.TempDir(), "admin.token")
	code, _, stderr := command(t, nil, "acl", "bootstrap", "--out", file, "--timeout=1m", "--http-addr", n.url)
	require.Zero(t, code, stderr)
	return file
}

// The logs of a node with another secret than its cluster, and of a member there, say what to do.
func TestANodeWithAnotherSecretSaysSo(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	secret := func(name string) string {
		file := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(file, []byte(encryption.NewKeyLine()), 0o600))
		return "--tls-cluster-key-file=" + file
	}
	ours, other := secret("ours.key"), secret("other.key")
	const says = "different cluster secrets"
	for _, tokens := range []string{"--acl-enabled=false", "--acl-enabled=true"} {
		first := start(t, nil, ours, tokens, "--data-dir="+t.TempDir())
		join := []string{tokens, "--data-dir=" + t.TempDir(), "--join=" + first.url}
		nonMember, _ := launch(t, nil, append(join, other)...)
		nonMember.logs(says)
		nonMember.logs(filepath.Join(dir, "other.key"))
		first.logs(says)
		nonMember.stop()
		first.stop()
	}
}

// A member that was restarted with another secret finds that out as a candidate.
func TestAMemberWithAnotherSecretSaysSo(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	files := []string{filepath.Join(t.TempDir(), "ours.key"), filepath.Join(t.TempDir(), "other.key")}
	for _, file := range files {
		require.NoError(t, os.WriteFile(file, []byte(encryption.NewKeyLine()), 0o600))
	}
	first := start(t, nil, "--tls-cluster-key-file="+files[0], "--data-dir="+t.TempDir())
	args := []string{"--data-dir=" + t.TempDir(), "--join=" + first.url}
	member := start(t, nil, append(args, "--tls-cluster-key-file="+files[0])...)
	testkit.Until(t, "two voters", func() bool {
		peers := member.status().Peers // its own log must have the promotion
		return len(peers) == 2 && peers[0].Voter && peers[1].Voter
	})
	member.stop()
	member, _ = launch(t, nil, append(args, "--tls-cluster-key-file="+files[1])...)
	member.logs("no majority: ")
	member.logs("different cluster secrets")
	member.stop()
	first.stop()
}

// A restore with the tokens of the backup may remove the token that it was requested with.
func TestARestoreOfTokensEndsWithoutItsOwn(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/cluster.key", []byte(encryption.NewKeyLine()), 0o600))
	n := start(t, nil, "--data-dir="+dir+"/data", "--persistence-backup-dir="+dir+"/backups", "--acl-enabled",
		"--tls-cluster-key-file="+dir+"/cluster.key")
	defer n.stop()
	first := firstToken(t, n)
	konsul := func(token string, args ...string) (code int, output string) {
		code, out, errs := command(t, nil, append(args, "--http-addr", n.url, "--token-file", token)...)
		return code, out + errs
	}
	for _, args := range [][]string{
		{"backup", "save", dir + "/a.snap"},
		{"acl", "token", "create", "--policy", "management", "--out", dir + "/later.token"},
	} {
		code, out := konsul(first, args...)
		require.Zero(t, code, out)
	}
	code, out := konsul(dir+"/later.token", "backup", "restore", "--yes", "--with-acl", dir+"/a.snap")
	require.Zero(t, code, out)
	require.Regexp(t, "(?s)Writes pause.*The history ends.*checking: .*sending: .*checking on the node: ", out)
	code, out = konsul(dir+"/later.token", "acl", "self")
	require.Equal(t, 1, code, out)
	code, out = konsul(first, "acl", "self")
	require.Zero(t, code, out)
}
