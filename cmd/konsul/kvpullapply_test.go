package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

// edit writes files of the copy.
func (p *pullTest) edit(contents files) {
	p.Helper()
	for name, content := range contents {
		path := filepath.Join(p.dir, name)
		require.NoError(p, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(p, os.WriteFile(path, []byte(content), 0o600))
	}
}

func (p *pullTest) remove(names ...string) {
	p.Helper()
	for _, name := range names {
		require.NoError(p, os.RemoveAll(filepath.Join(p.dir, name)))
	}
}

// stored returns the values below a prefix, by the rest of their keys.
func (p *pullTest) stored(prefix string) files {
	p.Helper()
	values := files{}
	for entry, err := range p.node.Client().List(p.Context(), client.ListOptions{Prefix: prefix}) {
		require.NoError(p, err)
		values[strings.TrimPrefix(entry.Key, prefix)] = string(entry.Value)
	}
	return values
}

// bob returns a client of another author.
func (p *pullTest) bob() *client.Client {
	p.Helper()
	c, err := client.New(client.Config{Addresses: []string{p.node.Addr()}, Author: "bob"})
	require.NoError(p, err)
	p.Cleanup(c.CloseIdleConnections)
	return c
}

func TestApplyOfAPullKeepsTheChangesOfOthers(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	c := p.node.Client()
	p.put(files{"mine": "1", "theirs": "1", "both": "1", "i-delete": "1", "they-delete": "1"})
	p.kv("pull", 0)
	p.put(files{"theirs": "2", "both": "2", "they-add": "2"})
	p.delete("they-delete")
	for key, value := range map[string]string{"app/lease": "2", "app/mine": "1"} {
		_, err := c.Put(t.Context(), key, []byte(value), client.TTL(time.Hour))
		require.NoError(t, err)
	}
	p.edit(files{"mine": "2", "both": "2", "i-add": "2"})
	p.remove("i-delete")

	require.Contains(t, p.kv("apply", 4, "--prune", "--dry-run"), "create 1 key, update 1, delete 1")
	out := p.kv("apply", 0)
	require.Contains(t, out, "are kept: app/lease, app/theirs, app/they-add, app/they-delete\n")
	require.Contains(t, out, "stay without --prune: app/i-delete\n")
	require.Contains(t, p.kv("apply", 0, "--prune"), "0 keys created, 0 updated, 1 deleted")
	want := files{"mine": "2", "theirs": "2", "both": "2", "i-add": "2", "they-add": "2", "lease": "2"}
	require.Equal(t, want, p.stored("app/"))
	for _, key := range []string{"app/lease", "app/mine"} {
		entry, err := c.Get(t.Context(), key)
		require.NoError(t, err)
		require.Greater(t, entry.ExpiresIn, 30*time.Minute, key)
	}

	// The applied files are the base of the next edits, also of those back to the pulled state.
	p.put(files{"both": "3"})
	p.edit(files{"mine": "1", "i-delete": "1"})
	p.remove("i-add")
	p.kv("apply", 0, "--prune")
	want = files{"mine": "1", "theirs": "2", "both": "3", "i-delete": "1", "they-add": "2", "lease": "2"}
	require.Equal(t, want, p.stored("app/"))

	p.kv("apply", 0, "--prune", "--overwrite")
	require.Equal(t, p.files(), p.stored("app/"))
}

func TestApplyOfAPullWritesNothingIfBothSidesHaveChangedAKey(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"edited": "1", "i-delete": "1", "they-delete": "1", "other": "1"})
	p.kv("pull", 0)
	theirs := map[string][]byte{"app/edited": []byte("bob"), "app/i-delete": []byte("bob"), "app/added": []byte("bob")}
	_, err := p.bob().BatchSet(t.Context(), theirs)
	require.NoError(t, err)
	_, err = p.bob().Delete(t.Context(), "app/they-delete")
	require.NoError(t, err)
	p.edit(files{"edited": "me", "they-delete": "me", "added": "me", "other": "me"})
	p.remove("i-delete")
	want := p.stored("app/")

	for code, flag := range map[int]string{4: "--dry-run", 1: "--yes"} {
		out := p.kv("apply", code, "--prune", flag)
		for _, name := range []string{"added", "edited", "i-delete", "they-delete"} {
			require.Regexp(t, "app/"+name+` +change \d+ by bob`, out)
		}
		require.Contains(t, out, "move these files away, pull again")
		require.Equal(t, want, p.stored("app/"))
	}

	p.kv("apply", 1, "--prune", "--partial")
	want["other"] = "me"
	require.Equal(t, want, p.stored("app/"))

	// The advice works, and loses no other edit.
	p.edit(files{"other": "me again"})
	p.remove("added", "edited", "they-delete")
	require.Contains(t, p.kv("pull", 1), `edited since the last pull are kept: "other"`)
	p.edit(files{"edited": "bob and me", "they-delete": "me"})
	p.kv("apply", 0, "--prune")
	want = files{"added": "bob", "edited": "bob and me", "i-delete": "bob", "they-delete": "me", "other": "me again"}
	require.Equal(t, want, p.stored("app/"))
	p.kv("pull", 0)
}

func TestApplyOfAPullNeedsNoHistory(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"mine": "1", "theirs": "1"})
	backup := filepath.Join(t.TempDir(), "old.snap")
	address := "--http-addr=" + p.node.Addr()
	require.Zero(t, execute(t, "", "backup", "save", backup, address).code)
	p.put(files{"theirs": "2"})
	p.kv("pull", 0)
	o := execute(t, "", "backup", "restore", backup, "--yes", address)
	require.Zero(t, o.code, o.stderr)
	p.edit(files{"mine": "2"})
	p.kv("apply", 0, "--prune")
	require.Equal(t, files{"mine": "2", "theirs": "1"}, p.stored("app/"))
}

func TestPulledFilesReplaceAnotherPrefix(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a": "1", "b": "1"})
	p.kv("pull", 0)
	p.edit(files{"a": "2"})
	p.kv("apply", 0, "--prefix=prod/", "--prune")
	require.Equal(t, files{"a": "2", "b": "1"}, p.stored("prod/"))
	require.Contains(t, p.kv("apply", 0), "1 updated", "the edit is still new to its own prefix")
}

func TestADirectoryWithoutABaseIsNotAppliedOverADifference(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a": "1", "b": "1"})
	p.kv("pull", 0)
	p.remove(".konsul-pull/base") // as from an older release
	p.put(files{"a": "2", "new": "2"})
	p.edit(files{"b": "2"})
	out := p.kv("apply", 1, "--prune")
	require.Regexp(t, "(?s)has not recorded.*app/a.*app/b.*app/new.*--overwrite", out)
	require.Equal(t, files{"a": "2", "b": "1", "new": "2"}, p.stored("app/"))

	p.kv("pull", 0)
	require.Equal(t, p.stored("app/"), p.files())
	p.edit(files{"b": "2"})
	require.Contains(t, p.kv("apply", 0, "--prune"), "1 updated")
}

func TestApplyOfAWatchedDirectory(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a": "1", "b": "1"})
	output, stop := p.watch("--prune")
	p.awaitText(output, "2 files written")
	p.put(files{"b": "2"})
	p.awaitText(output, "1 file written")
	p.edit(files{"a": "2"})
	require.NotContains(t, p.kv("apply", 0, "--prune"), "not recorded")
	p.put(files{"c": "1", "d": "1", "e": "1"})
	p.awaitText(output, "3 files written")
	stop()

	p.put(files{"b": "3"})
	p.edit(files{"a": "1"})
	p.kv("apply", 0, "--prune")
	require.Equal(t, files{"a": "1", "b": "3", "c": "1", "d": "1", "e": "1"}, p.stored("app/"))
}

func TestPullKeepsEditsUnlessItIsToldOtherwise(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"edited": "1", "deleted": "1", "outdated": "1", "gone": "1"})
	p.kv("pull", 0, "--prune")
	p.edit(files{"edited": "me", "deleted": "me", "added": "me", "taken": "me"})
	p.put(files{"outdated": "2", "taken": "2"})
	p.delete("deleted")
	p.delete("gone")
	for range 2 {
		out := p.kv("pull", 1, "--prune")
		require.Contains(t, out, `are kept: "edited", "taken"`)
		require.Contains(t, out, `as they are: "added", "deleted"`)
		want := files{"edited": "me", "deleted": "me", "added": "me", "taken": "me", "outdated": "2"}
		require.Equal(t, want, p.files())
	}
	p.kv("pull", 0, "--prune", "--yes")
	require.Equal(t, p.stored("app/"), p.files())
}

func TestPullDeletesNoFileThatWasThereBeforeIt(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a": "1", "b": "1"})
	p.edit(files{"tls/key.pem": "only copy"})
	require.NoError(t, os.Mkdir(filepath.Join(p.dir, "uploads"), 0o700))
	require.Contains(t, p.kv("pull", 1, "--prune"), `"tls/key.pem"; move them away, or add --yes`)
	p.kv("pull", 0)
	p.delete("b")
	p.kv("pull", 1, "--prune")
	output, stop := p.watch("--prune")
	p.awaitText(output, "add --yes")
	p.put(files{"a": "2"})
	p.awaitText(output, "1 file written")
	stop()
	require.Equal(t, files{"a": "2", "tls/key.pem": "only copy"}, p.files())
	require.DirExists(t, filepath.Join(p.dir, "uploads"))

	// Once the directory has only the files of keys, a watch keeps it so.
	p.kv("pull", 0, "--prune", "--yes")
	p.edit(files{"a": "edited", "stray": ""})
	p.watch("--prune")
	p.awaitFiles(files{"a": "2"})
}

func TestTheKeysOfFoldersNeedNoFiles(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	keys := files{"": "", "db/": "", "db/host": "db1", "empty/": "", "old/": "", "old/sub/": "", "old/sub/key": "1"}
	p.put(keys)
	require.Contains(t, p.kv("pull", 0), "2 files written, 0 deleted, 0 unchanged")
	p.kv("apply", 0, "--prune")
	p.kv("apply", 0, "--prune", "--overwrite")
	require.Equal(t, keys, p.stored("app/"))

	p.remove("old")
	p.kv("apply", 0, "--prune")
	require.Equal(t, files{"": "", "db/": "", "db/host": "db1", "empty/": ""}, p.stored("app/"))
}
