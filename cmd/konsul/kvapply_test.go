package main

import (
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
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
