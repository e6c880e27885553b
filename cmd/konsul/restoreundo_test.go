package main

import (
	"encoding/json"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// printedUndo returns the arguments of the undo that a restore has printed.
func printedUndo(t *testing.T, output string) []string {
	t.Helper()
	match := regexp.MustCompile(`(?m)^undo: konsul (backup restore --on-node before-restore-\d+.*)$`).
		FindStringSubmatch(output)
	require.NotNil(t, match, output)
	return strings.Fields(strings.ReplaceAll(match[1], "'", ""))
}

func mustRun(t *testing.T, args ...string) string {
	t.Helper()
	code, out, errs := command(t, nil, args...)
	require.Zero(t, code, out+errs)
	return out + errs
}

func TestARestorePrintsItsUndo(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/data.key", []byte(encryption.NewKeyLine()), 0o600))
	n := start(t, nil, "--data-dir="+dir+"/data", "--persistence-backup-dir="+dir+"/backups",
		"--persistence-encryption-key-file="+dir+"/data.key")
	defer n.stop()
	node, key := "--http-addr="+n.url, "--key-file="+dir+"/data.key"
	n.put("season", "last year")
	mustRun(t, "backup", "save", "--on-node", "wrong.snap", node)
	n.put("season", "the only copy")

	undo := printedUndo(t, mustRun(t, "backup", "restore", "--on-node", "wrong.snap", "--yes", node))
	path := undo[3]
	require.Contains(t, mustRun(t, append(undo, "--dry-run")...), "this cluster")
	// A second mistake. The directory must not offer the replaced state as its newest.
	var second struct{ Undo string }
	_, out, _ := command(t, nil, "backup", "restore", dir+"/backups", "--yes", "--json", node, key)
	require.NoError(t, json.Unmarshal([]byte(out), &second), out)
	require.NotEqual(t, undo, printedUndo(t, "undo: "+second.Undo))
	require.Contains(t, n.get("season"), "last year")

	var list wire.BackupList
	require.NoError(t, json.Unmarshal([]byte(n.body("/backups")), &list))
	require.Len(t, list.Backups, 3)
	require.Equal(t, path, list.Backups[0].Path)
	require.Equal(t, list.Backups[0].CreatedAt.AddDate(0, 0, 7), list.Backups[0].ExpiresAt)
	require.Zero(t, list.Backups[2].ReplacedBy, "the last entry stays the newest file")
	require.Regexp(t, `(?s)`+path+`</h2>.*the data before a restore.*Kept until`, n.body("/ui/backups"))
	file := n.body("/ui/backups/file?path=" + path)
	require.True(t, encryption.Encrypted([]byte(file)))
	require.NoError(t, os.WriteFile(dir+"/download.snap", []byte(file), 0o600))
	mustRun(t, "backup", "inspect", dir+"/download.snap", key)

	mustRun(t, append(undo, "--yes")...)
	require.Contains(t, n.get("season"), "the only copy")

	mustRun(t, "cluster", "compact", "--drop-history", "--prefix=season", "--yes", node)
	require.NotContains(t, n.body("/backups"), "before-restore")
	code, _, errs := command(t, nil, append(undo, "--yes")...)
	require.NotZero(t, code)
	require.Contains(t, errs, "the drop of the history")
}

func TestTheUndoOfARestoreReturnsOnlyTheTokensThatItHasReplaced(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(dir+"/cluster.key", []byte(encryption.NewKeyLine()), 0o600))
	n := start(t, nil, "--data-dir="+dir+"/data", "--persistence-backup-dir="+dir+"/backups", "--acl-enabled",
		"--tls-cluster-key-file="+dir+"/cluster.key")
	defer n.stop()
	first := firstToken(t, n)
	as := func(token string, args ...string) []string {
		return append(args, "--http-addr", n.url, "--token-file", token)
	}
	create := func(name, policy string) string {
		mustRun(t, as(first, "acl", "token", "create", "--policy", policy, "--out", dir+"/"+name)...)
		return dir + "/" + name
	}
	works := func(token string) bool {
		code, _, _ := command(t, nil, as(token, "acl", "self")...)
		return code == 0
	}
	mustRun(t, as(first, "backup", "save", dir+"/a.snap")...)

	undo := printedUndo(t, mustRun(t, as(first, "backup", "restore", "--yes", dir+"/a.snap")...))
	require.NoError(t, os.WriteFile(dir+"/rules", []byte(`{"keys": {"": "write"}, "data": "read"}`), 0o600))
	mustRun(t, as(first, "acl", "policy", "set", "reader", dir+"/rules")...)
	reader := create("reader.token", "reader")
	code, _, errs := command(t, nil, as(reader, append(undo[:4:4], "--yes")...)...)
	require.NotZero(t, code)
	require.Contains(t, errs, "data")
	mustRun(t, append(undo, "--yes")...)
	require.True(t, works(reader), "a token from after the restore stays")

	undo = printedUndo(t, mustRun(t, as(first, "backup", "restore", "--yes", "--with-acl", dir+"/a.snap")...))
	require.False(t, works(reader))
	mustRun(t, append(undo, "--yes")...)
	require.True(t, works(reader))
}
