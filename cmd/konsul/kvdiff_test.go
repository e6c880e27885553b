package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/server/servertest"
)

func TestAPipelinesPreviewShowsOnlyChangedLinesOfTheSource(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir())
	var lines strings.Builder
	for i := range 600 {
		fmt.Fprintf(&lines, "s%d\n", i+1)
	}
	n.put("app/file", strings.Replace(lines.String(), "s300\n", "password\n", 1)+"password\npassword")
	n.put("app/pruned", "password")
	source := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(source, "file"), []byte(lines.String()), 0o600))
	preview := func(flag string) string {
		code, out, errs := command(t, nil, "kv", "apply", "--prefix=app", "--prune", "--dry-run", source, flag,
			"--http-addr="+n.url)
		require.Equal(t, 4, code, errs)
		require.NotContains(t, out+errs, "password")
		return out
	}
	preview("--json")
	require.Contains(t, preview("--json=false"), `
  @@ -297,7 +297,7 @@
   s297
   s298
   s299
  -(1 stored line is hidden)
  +s300
   s301
   s302
   s303
  @@ -598,5 +598,3 @@
   s598
   s599
   s600
  -(2 stored lines are hidden)
`)
}

func TestDiffOfTwoPrefixes(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir())
	kv := func(want int, line string) string {
		t.Helper()
		code, out, errs := command(t, nil, strings.Fields("kv "+line+" --http-addr="+n.url)...)
		require.Equal(t, want, code, out+errs)
		return out + errs
	}
	for _, put := range []string{
		"staging/a 1", "staging/pool 10", "staging/same 1", "staging/ttl 1",
		"prod/pool 20", "prod/same 1", "prod/ttl 1 --ttl 1h", "prod/z 2", "products/x 1",
	} {
		kv(0, "put "+put)
	}
	shown := kv(0, "diff staging prod")
	keys, index, _ := strings.Cut(shown, " at index ")
	require.Equal(t, "only in staging/: a\n  -1\ndiffers: pool\n  -10\n  +20\ndiffers: ttl\n  expires: no -> yes\n"+
		"only in prod/: z\n  +2\n4 keys differ between staging/ (-) and prod/ (+)", keys)
	require.Contains(t, kv(0, "diff staging/ prod/ --keys-only"), "a\ndiffers: pool\ndiffers")
	require.Contains(t, kv(0, "diff staging/ prod/ --keys-only --json"), `[{"key":"pool","kind":"updated"}]`)
	kv(0, "put prod/pool 10")
	require.Equal(t, shown, kv(0, "diff staging prod --to "+strings.Fields(index)[0]))

	kv(0, "put products/new/x 1")
	require.Contains(t, kv(0, "diff products/ products/new/"), "0 keys differ")
	require.Contains(t, kv(0, "diff products/new/ products/ --json"), `"differences":[]`)
	require.Contains(t, kv(1, "diff staging/pool prod/pool"), "no key starts with staging/pool/ or prod/pool/")
	kv(2, "diff prod prod/")
	kv(2, "diff staging prod --from 1")
	require.Contains(t, kv(2, "diff --prefix prod"), "the prefix is an argument")
}

// hookedOutput calls hook before each write.
type hookedOutput struct {
	text []byte
	hook func()
}

func (o *hookedOutput) Write(b []byte) (int, error) {
	o.hook()
	o.text = append(o.text, b...)
	return len(b), nil
}

func TestDiffOfTwoPrefixesReadsAllPagesAtOneIndex(t *testing.T) {
	n := start(t, nil, "--data-dir="+t.TempDir())
	t.Setenv("KONSUL_HTTP_ADDR", n.url)
	var source strings.Builder
	for i := range 500 {
		fmt.Fprintf(&source, "k%03d: v\n", i)
	}
	exitsWithInput(t, source.String(), "kv apply --prefix a -", 0, "")
	exitsWithInput(t, source.String()+"first: v\nlast: v", "kv apply --prefix b -", 0, "")
	out := hookedOutput{hook: func() { n.put("a/k499", "later") }}
	args := strings.Fields("kv diff a b --keys-only")
	require.Zero(t, run(t.Context(), args, program{stdout: &out, stderr: io.Discard}, func() {}))
	require.Equal(t, "only in b/: first\nonly in b/: last\n", string(out.text))
}

func TestDiffOfTwoPrefixesNeedsToReadBoth(t *testing.T) {
	node := servertest.New(t, servertest.WithTokens())
	t.Setenv("KONSUL_HTTP_ADDR", node.Addr())
	t.Setenv("KONSUL_TOKEN", node.Token())
	exitsWithInput(t, "{dev: {k: 1}, test: {k: 1}, prod: {k: 1}}", "kv apply --prefix app -", 0, "")
	exitsWithInput(t, "keys: {app/: read, app/test/k: deny, app/prod/: list}", "acl policy set --yes dev -", 0, "")
	_, secret, _ := command(t, nil, "acl", "token", "create", "--policy=dev")
	t.Setenv("KONSUL_TOKEN", strings.TrimSpace(secret))
	for _, line := range []string{"kv diff app/dev app/prod", "kv diff app/prod app/dev --keys-only"} {
		require.NotContains(t, exitsWithInput(t, "", line, 1, "app/prod/"), "only in")
	}
	exitsWithInput(t, "", "kv diff app/dev app/test", 0, "may not read counts as missing")
}

func TestShowOffersAnUndoOnlyForAShorterTTL(t *testing.T) {
	t.Parallel()
	node := servertest.New(t)
	run := func(args ...string) string {
		_, out, errs := command(t, nil, append(args, "--http-addr="+node.Addr())...)
		return out + errs
	}
	put := func(ttl string) string {
		run("kv", "put", "k", "v", "--ttl="+ttl)
		entry, err := node.Client().Get(t.Context(), "k")
		require.NoError(t, err)
		return fmt.Sprint(entry.ModifyIndex)
	}
	good, bad := put("48h"), put("2h")
	for _, shown := range []string{run("kv", "show", bad), run("kv", "show", bad, "k")} {
		require.Regexp(t, `(?s)expires in: 4[78]h\S+ -> [12]h.*konsul kv undo `+bad, shown)
	}
	require.Contains(t, run("kv", "rollback", "--key=k", "--yes", "--to="+good), "1 reverted")

	longer := put("96h")
	for _, shown := range []string{run("kv", "show", longer), run("kv", "show", longer, "k")} {
		require.Contains(t, shown, "or expire later, so there is nothing to revert")
	}
	require.Contains(t, run("kv", "undo", longer, "--yes"), "keeps a renewed or longer TTL")
}
