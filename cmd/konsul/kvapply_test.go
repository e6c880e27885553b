package main

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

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
	undone := kv(1, "rollback", "--prefix=app/", fmt.Sprint("--to=", held.ModifyIndex-1), fmt.Sprint("--from=", held.ModifyIndex))
	require.Contains(t, undone, "the change is not undone")
}
