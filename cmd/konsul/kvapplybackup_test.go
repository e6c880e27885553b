package main

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/backup/s3test"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/servertest"
)

func TestApplyBringsBackAPrefixFromABackup(t *testing.T) {
	testkit.Long(t)
	t.Chdir(t.TempDir())
	cluster := servertest.NewCluster(t, servertest.WithTokens())
	followers := cluster.Followers()
	t.Setenv("KONSUL_HTTP_ADDR", followers[0].Addr())
	t.Setenv("KONSUL_TOKEN", cluster.Token())
	c := followers[0].Client()
	put := func(key, value string, options ...client.WriteOption) {
		_, err := c.Put(t.Context(), key, []byte(value), options...)
		require.NoError(t, err)
	}
	get := func(key string) client.Entry {
		entry, err := c.Get(t.Context(), key)
		require.NoError(t, err)
		return entry
	}
	put("app/\xff", "\x00\xfe", client.Flags(1<<64-1), client.TTL(time.Hour))
	put("app/bad.json", "{secret")
	put("app/empty", "")
	put("apple", "old")
	exits(t, "backup save a.snap", 0, "")
	exits(t, "kv delete --prefix app/ --yes", 0, "")
	put("app/empty", "", client.Flags(7), client.TTL(time.Hour))
	put("app/new", "")
	put("apple", "new")
	exitsWithInput(t, "keys: {app/: write}", "acl policy set app -", 0, "")
	exits(t, "acl token create --policy app --name alice --out alice.token", 0, "")
	exits(t, "acl token create --policy read-only --out reader.token", 0, "")
	followers[1].Stop()

	const apply = "kv apply --prefix app a.snap --token-file alice.token "
	require.NotContains(t, exits(t, apply+"--dry-run", 4, "stay without --prune: app/new"), "secret")
	require.NotContains(t, exits(t, apply+"--dry-run --json", 4, "app/bad.json"), "secret")
	require.Regexp(t, `(?s)\+\{secret.*flags: 7 -> 0.*expires: no -> yes`,
		exits(t, apply+"--dry-run --show-stored", 4, "found index"))
	exits(t, apply+"--token-file reader.token", 1, "write")
	applied := exits(t, apply+"--prune -m repair", 0, "2 keys created, 1 updated, 1 deleted")
	binary := get("app/\xff")
	require.Equal(t, "\x00\xfe", string(binary.Value))
	require.Equal(t, uint64(1<<64-1), binary.Flags)
	require.Positive(t, binary.ExpiresIn)
	require.Equal(t, "alice", binary.Author)
	require.Zero(t, get("app/empty").Flags)
	require.Zero(t, get("app/empty").ExpiresIn)
	require.Equal(t, "new", string(get("apple").Value))
	exits(t, apply+"--prune --dry-run", 0, "3 unchanged")
	exits(t, "kv log app/", 0, "repair")

	_, undo, _ := strings.Cut(applied, "undo: konsul ")
	exits(t, undo, 0, "is undone")
	require.Equal(t, "app/empty\napp/new\napple\n", exits(t, "kv list", 0, ""))
}

func TestApplyOfABackupBringsBackNoLocks(t *testing.T) {
	t.Chdir(t.TempDir())
	node := servertest.New(t)
	t.Setenv("KONSUL_HTTP_ADDR", node.Addr())
	c := node.Client()
	var sessions []string
	for key, behavior := range map[string]client.Behavior{
		"app/data":   client.ReleaseKeys,
		"app/live/1": client.DeleteKeys,
	} {
		session, err := c.CreateSession(t.Context(), client.SessionSpec{Behavior: behavior})
		require.NoError(t, err)
		_, err = c.Acquire(t.Context(), key, []byte("held"), session.ID)
		require.NoError(t, err)
		sessions = append(sessions, session.ID)
	}
	exits(t, "backup save a.snap", 0, "")
	exits(t, "kv apply --prefix app a.snap --prune", 1, "locked, and are kept: app/live/1")
	exits(t, "kv apply --prefix app/live a.snap --prune", 2, "were to end with their sessions")
	for _, id := range sessions {
		require.NoError(t, c.DestroySession(t.Context(), id))
	}
	exits(t, "kv delete app/data", 0, "")
	exits(t, "kv apply --prefix app a.snap", 0, "were to end with a session: app/live/1")
	require.Equal(t, "app/data\n", exits(t, "kv list", 0, ""))
	require.NotContains(t, exits(t, "kv get app/data --detail", 0, "held"), "session")
}

func TestApplyOfABackupIsNotLimitedToOneRequest(t *testing.T) {
	testkit.Long(t)
	t.Chdir(t.TempDir())
	node := servertest.New(t)
	t.Setenv("KONSUL_HTTP_ADDR", node.Addr())
	binary := []byte(strings.Repeat("\xff", 500_000))
	for i := range 14 {
		_, err := node.Client().Put(t.Context(), fmt.Sprint("app/", i), binary)
		require.NoError(t, err)
	}
	var doc []string
	for i := range wire.MaxApplyKeys {
		doc = append(doc, fmt.Sprintf(`"app/small/%d":""`, i))
	}
	exitsWithInput(t, `{"kv":{`+strings.Join(doc, ",")+"}}", "import -", 0, "")
	exits(t, "backup save a.snap", 0, "")
	exits(t, "kv delete --prefix app/ --yes", 0, "")
	exits(t, "kv put app/new 1", 0, "")
	applied := exits(t, "kv apply --prefix app a.snap --prune", 0, "10014 keys created, 0 updated, 1 deleted")
	_, undo, _ := strings.Cut(applied, "undo: konsul ")
	exits(t, undo, 0, "is undone")
	require.Equal(t, "app/new\n", exits(t, "kv list", 0, ""))
}

func TestApplyReadsBackupsAsARestoreDoes(t *testing.T) {
	t.Chdir(t.TempDir())
	node := servertest.New(t)
	t.Setenv("KONSUL_HTTP_ADDR", node.Addr())
	write := func(name, text string) { require.NoError(t, os.WriteFile(name, []byte(text), 0o600)) }
	save := func(name, flags string) (content string, index uint64) {
		_, err := fmt.Sscanf(exits(t, "backup save "+name+" "+flags, 0, ""), "saved: "+name+", index %d", &index)
		require.NoError(t, err)
		b, err := os.ReadFile(name)
		require.NoError(t, err)
		return string(b), index
	}
	write("key", encryption.NewKeyLine())
	write("wrong", encryption.NewKeyLine())
	write("node.yaml", "persistence: {encryption: {key_file: key}}")
	exits(t, "kv put app/a 1", 0, "")
	exits(t, "kv put app/gone 1", 0, "")
	plain, _ := save("plain/full", "")
	full, index := save("dir/full.snap", "--key-file key")
	exits(t, "kv delete app/gone", 0, "")
	exits(t, "kv put app/b 2", 0, "")
	increment, _ := save("dir/next.snap", fmt.Sprint("--key-file key --since ", index))
	exits(t, "kv delete --prefix app/ --yes", 0, "")
	exits(t, "kv put app/new/k 3", 0, "")

	server := s3test.Start()
	defer server.Close()
	for _, variable := range server.Env() {
		name, value, _ := strings.Cut(variable, "=")
		t.Setenv(name, value)
	}
	bucket, err := backup.NewStore("s3://backups/konsul", backup.StoreOptions{})
	require.NoError(t, err)
	require.NoError(t, bucket.Put(t.Context(), "full.snap", strings.NewReader(full)))
	require.NoError(t, bucket.Put(t.Context(), "next.snap", strings.NewReader(increment)))

	const apply = "kv apply --prefix app --prune "
	for _, source := range []string{
		"dir/full.snap dir/next.snap --config node.yaml", "--backup dir --key-file key",
		"s3://backups/konsul --key-file key",
	} {
		exits(t, apply+source+" --dry-run", 4, "created app/a\ncreated app/b\ndeleted app/new/k\n")
	}
	exitsWithInput(t, full, apply+"--backup - --key-file key --dry-run", 4, "created app/a\ncreated app/gone\n")

	damaged := []byte(plain)
	damaged[len(damaged)-1]++
	write("damaged.snap", string(damaged))
	write("cut.snap", plain[:len(plain)-1])
	write("cut-next.snap", increment[:len(increment)-1])
	for source, reason := range map[string]string{
		"damaged.snap": "corrupt",
		"cut.snap":     "corrupt",
		"dir/full.snap cut-next.snap --key-file key": "cut-next.snap",
		"dir/next.snap --key-file key":               "increment",
		"dir/full.snap":                              "--key-file",
		"dir/full.snap --key-file wrong":             "another key",
		"--backup plain --key-file key":              "--allow-unencrypted",
		"--backup dir --key-file key --until 24h":    "kv apply: no such backup",
		"--backup plain --prefix app/new":            `no keys below "app/new/"`,
		"--backup node.yaml":                         "not a konsul snapshot",
		"dir":                                        "add --backup",
		"plain/full":                                 "add --backup",
		"node.yaml --until 1h":                       "requires --backup",
		"node.yaml node.yaml":                        "argument",
	} {
		exits(t, apply+source, 2, reason)
	}
	require.Equal(t, "app/new/k\n", exits(t, "kv list", 0, ""))
}
