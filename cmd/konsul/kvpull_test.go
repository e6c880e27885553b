package main

import (
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/server/servertest"
)

// files has the content of files, or the values of keys, by name.
type files = map[string]string

// pullTest copies the prefix app/ of a node to a directory.
type pullTest struct {
	*testing.T
	node *servertest.Server
	dir  string
	// tokenFile, if not empty, has the token of the commands.
	tokenFile string
}

func newPullTest(t *testing.T, options ...servertest.Option) *pullTest {
	t.Helper()
	return &pullTest{T: t, node: servertest.New(t, options...), dir: filepath.Join(t.TempDir(), "copy")}
}

// put writes keys in one transaction.
func (p *pullTest) put(values files) {
	p.Helper()
	items := map[string][]byte{}
	for name, value := range values {
		items["app/"+name] = []byte(value)
	}
	_, err := p.node.Client().BatchSet(p.Context(), items)
	require.NoError(p, err)
}

func (p *pullTest) delete(name string) {
	p.Helper()
	_, err := p.node.Client().Delete(p.Context(), "app/"+name)
	require.NoError(p, err)
}

// allow sets the policy "reader".
func (p *pullTest) allow(keys map[string]client.Level) {
	p.Helper()
	_, err := p.node.Client().ACL().SetPolicy(p.Context(), "reader", "", client.Rules{Keys: keys})
	require.NoError(p, err)
}

// useReader writes a new token with the policy "reader" to tokenFile, and returns its id.
func (p *pullTest) useReader() string {
	p.Helper()
	token, err := p.node.Client().ACL().CreateToken(p.Context(), client.TokenSpec{Policies: []string{"reader"}})
	require.NoError(p, err)
	p.tokenFile = filepath.Join(filepath.Dir(p.dir), "token")
	require.NoError(p, os.WriteFile(p.tokenFile, []byte(token.Secret), 0o600))
	return token.ID
}

func (p *pullTest) args(command string, flags ...string) []string {
	args := []string{
		"kv", command, "--prefix=app", p.dir, "--http-addr=" + p.node.Addr(), "--token-file=" + p.tokenFile,
	}
	return append(args, flags...)
}

// kv runs `kv pull` or `kv apply`, checks its exit status, and returns its output.
func (p *pullTest) kv(command string, code int, flags ...string) string {
	p.Helper()
	o := execute(p.T, "", p.args(command, flags...)...)
	require.Equal(p, code, o.code, o.stdout+o.stderr)
	return o.stdout + o.stderr
}

// files returns the regular files of the copy, without the metadata.
func (p *pullTest) files() files {
	found := files{}
	filepath.WalkDir(p.dir, func(path string, entry fs.DirEntry, err error) error { // os.DirFS needs UTF-8
		name := filepath.ToSlash(strings.TrimPrefix(path, p.dir+string(filepath.Separator)))
		if name == ".konsul-pull" {
			return fs.SkipDir
		}
		if err == nil && entry.Type().IsRegular() {
			content, _ := os.ReadFile(path)
			found[name] = string(content)
		}
		return nil
	})
	return found
}

func (p *pullTest) stat(name string) fs.FileInfo {
	p.Helper()
	info, err := os.Lstat(filepath.Join(p.dir, name))
	require.NoError(p, err)
	return info
}

func TestApplyOfAPullChangesNothing(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	c := p.node.Client()
	deepest := strings.Repeat("d/", 64) + "file"
	want := files{"db/host": "db1\n", "binary": "\x00\xff\r\n", "empty": "", "a b\n%.txt": "x", deepest: "deep",
		strings.Repeat("n", 255): strings.Repeat("v", client.MaxValueLen)}
	p.put(want)
	_, err := c.Put(t.Context(), "apple", []byte("not below app/"))
	require.NoError(t, err)
	_, err = c.Put(t.Context(), "app/flags", nil, client.Flags(7))
	require.NoError(t, err)
	_, err = c.Put(t.Context(), "app/with \"ttl\"", nil, client.TTL(time.Hour))
	require.NoError(t, err)
	session, err := c.CreateSession(t.Context(), client.SessionSpec{})
	require.NoError(t, err)
	_, err = c.Acquire(t.Context(), "app/locked", nil, session.ID)
	require.NoError(t, err)
	want["flags"], want["with \"ttl\""], want["locked"] = "", "", ""

	require.Contains(t, p.kv("pull", 0), "9 files written, 0 deleted, 0 unchanged (index ")
	require.Equal(t, want, p.files())
	require.Equal(t, "0 keys created, 0 updated, 0 deleted, 9 unchanged\n", p.kv("apply", 0, "--prune"))

	before := p.stat("db/host")
	leftover := filepath.Join(p.dir, ".konsul-pull", "staging", "0") // as from a killed pull
	require.NoError(t, os.Mkdir(filepath.Dir(leftover), 0o700))
	require.NoError(t, os.WriteFile(leftover, nil, 0o600))
	require.Contains(t, p.kv("pull", 0, "--json"), `"skipped":0,"unchanged":9,"written":0`)
	require.True(t, os.SameFile(before, p.stat("db/host")), "an unchanged file was replaced")
	require.NoFileExists(t, leftover)
}

func TestPulledFilesArePrivateUnlessAModeIsGiven(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	modes := func() (text string) {
		for _, name := range []string{".", "db", "db/host", ".konsul-pull"} {
			text += p.stat(name).Mode().String() + " "
		}
		return text
	}
	p.put(files{"db/host": "db1"})
	p.kv("pull", 0)
	require.Equal(t, "drwx------ drwx------ -rw------- drwx------ ", modes())
	p.kv("pull", 0, "--mode=0660")
	require.Equal(t, "drwxr-x--- drwxr-x--- -rw-rw---- drwx------ ", modes())
	p.kv("pull", 0)
	require.Equal(t, "drwxr-x--- drwxr-x--- -rw------- drwx------ ", modes())
	for _, flag := range []string{"--mode=4755", "--mode=rw", "--mode=0", "--prefix=", "--exec=", "--exec-timeout=0"} {
		p.kv("pull", 2, flag)
	}
}

func TestPullNamesTheKeysThatCannotBeFilesAndWritesTheOthers(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	good := files{"file": "older", "folder/key": "older"}
	p.put(good)
	bad := []string{"", "/absolute", "../outside", "a/../../outside", "a/./b", "a//b", "marker/", ".env", "a/.ssh/keys",
		".konsul-pull/origin", "nul\x00", ".\x1b[2J\nforged", strings.Repeat("n", 256), strings.Repeat("d/", 65) + "f",
		strings.Repeat(strings.Repeat("p", 203)+"/", 20) + "f", "file/key", "folder"}
	for _, name := range bad {
		p.put(files{name: "bad"})
	}
	out := p.kv("pull", 1, "--prune")
	require.Equal(t, len(bad), strings.Count(out, "cannot be a file"), out)
	require.Contains(t, out,
		`konsul: kv pull: the key "app/../outside" cannot be a file: a part of it starts with a dot`)
	require.Contains(t, out, `"app/.\x1b[2J\nforged"`)
	require.Equal(t, good, p.files())
	beside, err := os.ReadDir(filepath.Dir(p.dir))
	require.NoError(t, err)
	require.Len(t, beside, 1)

	require.Contains(t, p.kv("apply", 2, "--prune", "--overwrite"), "--prune would delete these keys")
	// The third is .konsul-pull/origin, because a hidden file has its name.
	require.Contains(t, p.kv("apply", 0, "--overwrite"), "0 keys created, 0 updated, 0 deleted, 3 unchanged")
	require.Contains(t, p.kv("apply", 0, "--prune"), "0 keys created, 0 updated, 0 deleted, 19 unchanged")
	for _, name := range bad {
		p.delete(name)
	}
	p.kv("pull", 0)
	p.kv("apply", 0, "--prune")
}

func TestPullDeletesOnlyWithPrune(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	old := files{"a": "file", "b/key": "in a folder", "gone/key": "x"}
	p.put(old)
	p.kv("pull", 0)
	for name := range old {
		p.delete(name)
	}
	p.put(files{"a/key": "in a folder", "b": "file"})
	require.Equal(t, 2, strings.Count(p.kv("pull", 1), "or use --prune"))
	require.Equal(t, old, p.files())

	require.NoError(t, os.WriteFile(filepath.Join(p.dir, ".keep"), nil, 0o600))
	require.Contains(t, p.kv("pull", 0, "--prune"), "2 files written, 3 deleted")
	require.Equal(t, files{".keep": "", "a/key": "in a folder", "b": "file"}, p.files())
	require.NoDirExists(t, filepath.Join(p.dir, "gone"))

	require.Contains(t, p.kv("pull", 1, "--prune", "--prefix=typo/"), "from another cluster or prefix")
	p.delete("a/key")
	p.delete("b")
	require.Contains(t, p.kv("pull", 0, "--prune"), "2 deleted", "the last keys are deleted, too")
}

func TestANewClusterDoesNotLookLikeDeletedKeys(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a": "1", "b": "1", "c": "1"})
	p.kv("pull", 0, "--prune")
	p.node.Stop()
	require.Contains(t, p.kv("pull", 1, "--prune"), "cannot connect")

	p.node = servertest.New(t)
	origin := filepath.Join(p.dir, ".konsul-pull", "origin")
	p.kv("pull", 1)
	require.Contains(t, p.kv("pull", 1, "--prune"), `kept: "a", "b", "c"; to continue, write their keys`)
	p.put(files{"a": "2"})
	require.Contains(t, p.kv("pull", 1, "--prune"), "remove "+origin)
	require.Equal(t, files{"a": "2", "b": "1", "c": "1"}, p.files())

	// The copy fills the new cluster, whose deletions then count.
	p.kv("apply", 0)
	p.kv("pull", 0, "--prune")
	p.delete("c")
	p.kv("pull", 0, "--prune")
	require.Equal(t, files{"a": "2", "b": "1"}, p.files())

	// A copy without metadata, as from an image, also survives an empty cluster and its first keys.
	p.node = servertest.New(t)
	require.NoError(t, os.Remove(origin))
	p.kv("pull", 0)
	p.kv("pull", 1, "--prune")
	p.put(files{"a": "3"})
	p.kv("pull", 1, "--prune")
	require.Equal(t, files{"a": "3", "b": "1"}, p.files())
	require.NoError(t, os.Remove(origin))
	p.kv("pull", 0, "--prune")
	require.Equal(t, files{"a": "3"}, p.files())
}

func TestALostPermissionDoesNotLookLikeDeletedKeys(t *testing.T) {
	t.Parallel()
	p := newPullTest(t, servertest.WithTokens())
	p.put(files{"a": "1", "b": "1", "secret/key": "1"})
	p.allow(map[string]client.Level{"other/": "read"})
	p.useReader()
	p.kv("pull", 1)
	p.allow(map[string]client.Level{"app/": "read"})
	p.kv("pull", 0, "--prune")

	for _, rules := range []map[string]client.Level{nil, {"other/": "read"}, {"app/": "list"}} {
		p.allow(rules)
		p.kv("pull", 1, "--prune")
		require.Len(t, p.files(), 3, rules)
	}

	p.allow(map[string]client.Level{"app/": "read", "app/secret/": "deny"})
	p.put(files{"a": "2"})
	p.delete("b")
	require.Contains(t, p.kv("pull", 1), `kept as they are: "secret/key"; to continue, allow the token to read "app/"`)
	p.kv("pull", 1, "--prune")
	require.Equal(t, files{"a": "2", "secret/key": "1"}, p.files(), "a deletion that the token can see counts")

	require.NoError(t, os.RemoveAll(filepath.Join(p.dir, "secret")))
	p.kv("pull", 0, "--prune")
	require.Contains(t, p.kv("apply", 1, "--dry-run"), "the token may not read every key")
	p.tokenFile = tempFile(t, p.node.Token())
	require.Contains(t, p.kv("apply", 2, "--prune", "--overwrite"), "--prune would delete these keys")
	require.Contains(t, p.kv("apply", 0, "--prune"), "0 deleted, 2 unchanged")
}
