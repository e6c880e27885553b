package cli_test

import (
	"fmt"
	"os"
	"os/user"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
)

func TestCommandsStateAName(t *testing.T) {
	s, _ := apitest.StartLocal(t)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	t.Cleanup(func() { *cli.CurrentUser = user.Current })
	authorOfPut := func() any {
		put := run(t, "", "kv", "put", "k", "v")
		require.Zero(t, put.code, put.stderr)
		return s.Get("/kv/k").Object()["author"]
	}

	t.Setenv("KONSUL_AUTHOR", "Zoë Li")
	require.Equal(t, "Zoë Li (unverified)", authorOfPut())
	for _, args := range [][]string{{"kv", "log"}, {"kv", "get", "k", "--detail"}} {
		require.Contains(t, run(t, "", args...).stdout, "Zoë Li (unverified)")
	}
	t.Setenv("KONSUL_AUTHOR", "")
	require.Nil(t, authorOfPut())
	t.Setenv("KONSUL_AUTHOR", "two\nlines")
	require.Contains(t, run(t, "", "kv", "put", "k", "v").stderr, "KONSUL_AUTHOR may only contain printable")

	require.NoError(t, os.Unsetenv("KONSUL_AUTHOR"))
	byNumber := fmt.Sprintf("uid-%d (unverified)", os.Getuid())
	for name, want := range map[string]string{"ann": "ann (unverified)", "": byNumber, "Zo\xeb": byNumber} {
		*cli.CurrentUser = func() (*user.User, error) { return &user.User{Username: name}, nil }
		require.Equal(t, want, authorOfPut())
	}
	*cli.CurrentUser = func() (*user.User, error) { return nil, os.ErrNotExist }
	require.Equal(t, byNumber, authorOfPut())
}
