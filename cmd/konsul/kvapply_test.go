package main

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/server/servertest"
)

func TestApplyOfOurOwnExportChangesNothing(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir())
	n.put("app/db/host", "db1")
	n.put("app/binary", "\xff")
	n.put("app/empty", "")
	file := filepath.Join(t.TempDir(), "app.json")
	code, _, errs := command(t, nil, "export", "--prefix=app/", file, "--http-addr="+n.url)
	require.Zero(t, code, errs)
	_, out, errs := command(t, nil, "kv", "apply", "--prefix=app/", "--prune", file, "--http-addr="+n.url)
	require.Equal(t, "0 keys created, 0 updated, 0 deleted, 3 unchanged\n", out+errs)
}

func TestApplyRefusesFilesThatDoNotParse(t *testing.T) {
	t.Setenv("KONSUL_HTTP_ADDR", servertest.New(t).Addr())
	dir := t.TempDir()
	for name, text := range map[string]string{
		"a.json":    "{\n,",
		"b.yml":     "a: 1\n\nb: ]",
		"good.yaml": "a: !b c\n---\na: d",
	} {
		require.NoError(t, os.WriteFile(filepath.Join(dir, name), []byte(text), 0o600))
	}
	apply := "kv apply --prefix app " + dir
	for _, flag := range []string{" --yes", " --dry-run"} {
		out := exits(t, apply+flag, 2, "--no-verify")
		require.Regexp(t, `"app/a.json".*line 2.*\n.*"app/b.yml".*line 3.*\n.*nothing is written`, out)
	}
	exitsWithInput(t, "c.json: '{'", "kv apply --prefix app -", 2, "app/c.json")
	exits(t, apply+" --no-verify", 0, "3 keys created")

	// Without an ending, the stored value tells the language.
	const spring = "kv apply --prefix config - --keys-only"
	exitsWithInput(t, `data: "port: 80"`, spring, 0, "1 key created")
	exitsWithInput(t, `data: "port: [80"`, spring, 2, `"config/data"`)
	exitsWithInput(t, `data: "port: [80"`, spring+" --no-verify", 0, "1 updated")
}

func TestALockedKeyPreventsAnApplyAndAnUndo(t *testing.T) {
	t.Parallel()
	node := servertest.New(t)
	c := node.Client()
	kv := func(want int, args ...string) string {
		code, out, errs := command(t, nil, append([]string{"kv", "--http-addr=" + node.Addr()}, args...)...)
		require.Equal(t, want, code, out+errs)
		return out + errs
	}
	session, err := c.CreateSession(t.Context(), client.SessionSpec{})
	require.NoError(t, err)
	held, err := c.Acquire(t.Context(), "app/held", nil, session.ID)
	require.NoError(t, err)
	file := filepath.Join(t.TempDir(), "app.yaml")
	require.NoError(t, os.WriteFile(file, []byte("{held: new, ports: [80]}"), 0o600))

	require.Regexp(t, "^nothing is written.*\n.*locked.*app/held", kv(1, "apply", "--prefix=app", file))
	kv(1, "apply", "--prefix=app", file, "--partial", "--numbered-lists")
	require.Equal(t, "app/held\napp/ports/0\n", kv(0, "list"))
	undone := kv(1, "undo", fmt.Sprint(held.ModifyIndex))
	require.Contains(t, undone, "konsul: kv undo: the change is not undone\nkonsul: ")
}

func TestApplyDiffAndUndo(t *testing.T) {
	address := servertest.New(t).Addr()
	t.Setenv("KONSUL_HTTP_ADDR", address)
	kv := func(code int, stdin, line string) string {
		t.Helper()
		return exitsWithInput(t, stdin, "kv "+line, code, "")
	}
	undo := func(output string) string {
		t.Helper()
		_, line, found := strings.Cut(output, "undo: konsul kv ")
		require.True(t, found, output)
		return kv(0, "", line)
	}
	const apply = "apply --prefix app - "
	kv(0, "", "put apple/x 1")
	kv(0, `{a: 1, b: "x\ny\n", gone: 1}`, apply)
	var entry client.Entry
	require.NoError(t, json.Unmarshal([]byte(kv(0, "", "get app/a --json")), &entry))
	start := entry.Time.Format(time.RFC3339Nano)

	const source = `{a: "\e[2J", b: "x\nsecret\n", c: !!binary /w==}`
	const shown = "updated app/a\n  -1\n  +\\x1b[2J\nupdated app/b\n  @@ -1,2 +1,2 @@\n   x\n  -y\n  +secret\n" +
		"created app/c\n  binary value: 0 -> 1 bytes\n"
	require.Contains(t, kv(4, source, apply+"--dry-run"), "stay without --prune: app/gone")
	require.NotContains(t, kv(4, source, apply+"--dry-run --keys-only"), "secret")
	require.NotContains(t, kv(4, source, apply+"--dry-run --keys-only --json"), "secret")
	kv(2, "", apply+"--prune")
	applied := kv(0, source, apply+"--prune --show-stored")
	require.Contains(t, applied, shown+"deleted app/gone\n  -1\n1 key created, 2 updated, 1 deleted")
	kv(0, source, apply+"--prune --dry-run")
	require.NotContains(t, kv(0, source, apply), "undo")
	require.Regexp(t, `deleted app/gone  index \d+  \S+\.\d{6}Z\n  -1\n4 keys differ`,
		kv(0, "", "diff app --from "+start))
	require.NotContains(t, kv(0, "", "diff --keys-only --json --from "+start), "secret")

	kv(0, "", "put app/later 1")
	undone := undo(applied)
	require.Equal(t, "app/a\napp/b\napp/gone\napp/later\napple/x\n", kv(0, "", "list"))
	undo(undone)
	require.Equal(t, "app/a\napp/b\napp/c\napp/later\napple/x\n", kv(0, "", "list"))
	require.Contains(t, kv(1, "later: 2", apply+"--keep-after "+start), "changed later, and are kept:\n  app/later")
	require.Contains(t, kv(0, "", "rollback --prefix app/ --to "+start), "rolled back to index")
	require.Contains(t, kv(0, "", "diff --from "+start), "0 keys differ")
	require.Regexp(t, `oldest index that works is \d+ \(\S+\.\d{6}Z\)`, kv(1, "", "rollback --prefix app/ --to 24h"))

	var large strings.Builder
	for i := range 1025 {
		fmt.Fprintf(&large, "%d: v\n", i)
	}
	require.Equal(t, 2, strings.Count(kv(0, large.String(), apply), "not atomic"), "before and after")
	require.Contains(t, kv(0, "", "diff --from "+start), "1025 keys differ")
}
