package cli

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// The token file may be a pipe, as with --token-file <(pass konsul), which has its content once.
func TestACommandReadsItsTokenOnce(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte("secret\n"), 0o600))
	cmd := new(cobra.Command)
	cmd.SetContext(t.Context())
	f := &connection{addr: "127.0.0.1:1", tokenFile: file, timeout: time.Second}
	_, err := f.client(cmd)
	require.NoError(t, err)
	require.NoError(t, os.Truncate(file, 0))

	catalog, err := f.catalog(cmd)
	require.NoError(t, err)
	require.Equal(t, "secret", catalog.Token)
}
