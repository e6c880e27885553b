package main

import (
	"fmt"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestAnImportFromConsulAsksBeforeItOverwritesAndCanBeUndone(t *testing.T) {
	testkit.Long(t)
	from, to := start(t, nil, "--data-dir="+t.TempDir()), start(t, nil, "--data-dir="+t.TempDir())
	from.consul("PUT", "kv/app/a", "theirs")
	from.consul("PUT", "kv/app/b", "theirs")
	for n := range 2 { // too large for one transaction
		from.consul("PUT", fmt.Sprint("kv/large/", n), strings.Repeat("x", 400<<10))
	}
	to.consul("PUT", "kv/app/a", "ours")
	to.consul("PUT", "kv/large/1", "ours")
	before := to.consul("GET", "kv/?keys", "")
	importing := "import --from-consul " + from.url + " --http-addr " + to.url

	for _, c := range []struct{ flags, overwrites, undo string }{
		{" --prefix app/ --state " + tempFile(t, ""), "app/a", `kv undo \d+ .*`},
		{" --prefix large/", "large/1", `kv rollback --prefix large/ --to \d+ .*`},
		{"", "large/1", `kv rollback --all --to \d+ .*`},
	} {
		code, out := responding(t, "no", strings.Fields(importing+c.flags)...)
		require.Equal(t, exitFailed, code, out)
		require.Regexp(t, "(?s)with another value here.*"+c.overwrites, out)
		require.Equal(t, before, to.consul("GET", "kv/?keys", ""))

		code, out = responding(t, "yes", strings.Fields(importing+c.flags)...)
		require.Zero(t, code, out)
		require.NotEqual(t, "ours", to.consul("GET", "kv/"+c.overwrites+"?raw", ""))
		undo := regexp.MustCompile(c.undo).FindString(out)
		require.NotEmpty(t, undo, out)
		exits(t, undo+" --yes", 0, "")
		require.Equal(t, before, to.consul("GET", "kv/?keys", ""))
		require.Equal(t, "ours", to.consul("GET", "kv/"+c.overwrites+"?raw", ""))
	}

	following := importing + " --prefix app/ --json --state " + filepath.Join(t.TempDir(), "state")
	exits(t, following, 0, `"undo":"konsul kv undo`)
	from.consul("PUT", "kv/app/b", "newer")
	require.NotContains(t, exits(t, following, 0, `"kv":1`), "undo", "a later pass that overwrites nothing")

	exits(t, importing+" --prefix apps/", exitUsage, `no key in Consul begins with --prefix "apps/"`)
	exits(t, importing+" --prefix apps/ --state "+filepath.Join(t.TempDir(), "state"), 0, "copied 0 keys")
}
