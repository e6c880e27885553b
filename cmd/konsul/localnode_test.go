package main

import (
	"fmt"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// The backup commands use the node's configuration, and report tokens and encryption.
func TestBackupCommandsWithTokensAndEncryption(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	write := func(name, text string) string {
		require.NoError(t, os.WriteFile(dir+"/"+name, []byte(text), 0o600))
		return dir + "/" + name
	}
	config := "--config=" + write("konsul.yaml", fmt.Sprintf(
		"{raft: {node_id: n1}, acl: {enabled: true}, tls: {cluster_key_file: %q}, persistence: {backup_dir: "+
			"%q, encryption: {key_file: %q}}}",
		write("cluster.key", encryption.NewKeyLine()), write("not-a-directory", "")+"/backups",
		write("data.key", encryption.NewKeyLine())))
	n := start(t, quickElection, config, "--data-dir="+dir+"/old")
	token := firstToken(t, n)
	konsul := func(status int, args ...string) string {
		t.Helper()
		code, out, errs := command(t, nil, append(args, "--http-addr", n.url, "--token-file", token)...)
		require.Equal(t, status, code, errs)
		return out + errs
	}
	konsul(0, "kv", "put", "a", "saved")
	sealed := dir + "/sealed.snap"
	konsul(0, "backup", "save", sealed, config)
	plain := write("plain.snap", string(decrypted(t, sealed, dir+"/data.key")))
	require.Regexp(t, `tokens +1\npolicies +0\nencrypted +no\n`, konsul(0, "backup", "inspect", plain, config))
	require.Regexp(t, `encrypted +yes\n`, konsul(0, "backup", "inspect", sealed, config))
	require.Regexp(t, `tokens \(1\) .* not restored.* --with-acl`, konsul(0, "backup", "restore", "--yes", plain))
	require.Contains(t, konsul(0, "backup", "restore", "--yes", "--with-acl", plain),
		"tokens (1) and policies (0) replace the cluster's")
	require.Regexp(t, "not a directory\n$", konsul(1, "backup", "save", "--on-node"),
		"the outcome of a file error is known")
	n.stop()

	dryRun := []string{"cluster", "recover", "--dry-run", "--data-dir", dir + "/old"}
	_, _, errs := command(t, nil, dryRun...)
	require.Contains(t, errs, "give the key with --key-file")
	code, _, errs := command(t, nil, append(dryRun, config)...)
	require.Zero(t, code, errs)

	// The volume of a node that has waited for its cluster.
	volume := "--data-dir=" + t.TempDir()
	waiting, started := launch(t, nil, config, volume, "--bootstrap-expect=0")
	waiting.address(started)
	waiting.stop()
	require.Regexp(t, "(?s)Node id: n1. Encrypted: yes.*acl bootstrap --reset",
		konsul(0, "backup", "restore", sealed, volume, config))
	require.Contains(t, konsul(0, "backup", "restore", plain, volume), "Start the node with acl.enabled")
	require.Regexp(t, "(?s)no history.*checking: .*restoring: ", konsul(0, "backup", "restore", plain, volume))
	konsul(0, "backup", "restore", plain, volume, config, "--key-file", write("other.key", encryption.NewKeyLine()))
	n = start(t, quickElection, config, volume)
	defer n.stop()
	require.Equal(t, "saved", konsul(0, "kv", "get", "a"))
}
