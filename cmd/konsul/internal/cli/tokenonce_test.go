//go:build unix

package cli

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"
)

// The token file may be a pipe, as with --token-file <(pass konsul), which has its content once.
func TestACommandReadsItsTokenOnce(t *testing.T) {
	r, w, err := os.Pipe()
	require.NoError(t, err)
	defer r.Close()
	fmt.Fprintln(w, "secret")
	require.NoError(t, w.Close())
	cmd := new(cobra.Command)
	cmd.SetContext(t.Context())
	f := &connection{addr: "127.0.0.1:1", timeout: time.Second}
	f.tokenFlags.TokenFile = fmt.Sprint("/dev/fd/", r.Fd())
	_, err = f.client(cmd)
	require.NoError(t, err)

	cfg, err := f.config()
	require.NoError(t, err)
	require.Equal(t, "secret", cfg.Token)
}
