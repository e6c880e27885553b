package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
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
		code, out, errs := command(t, nil, "kv", "apply", "--prefix=app", "--prune", "--dry-run", source, flag, "--http-addr="+n.url)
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
	require.Equal(t, shown, kv(0, "diff staging prod --to "+index))

	kv(0, "put products/new/x 1")
	require.Contains(t, kv(0, "diff products/ products/new/"), "0 keys differ")
	require.Contains(t, kv(0, "diff products/new/ products/ --json"), `"differences":[]`)
	require.Contains(t, kv(1, "diff staging/pool prod/pool"), "no key starts with staging/pool/ or prod/pool/")
	kv(2, "diff prod prod/")
	kv(2, "diff staging prod --from 1")
	require.Contains(t, kv(2, "diff --prefix prod"), "the prefix is an argument")
}
