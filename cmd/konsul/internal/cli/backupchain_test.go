package cli

import (
	"io"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestTheGaugeOfTheCheckIgnoresLaterPasses(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var out strings.Builder
		cmd := new(cobra.Command)
		cmd.SetContext(t.Context())
		cmd.SetErr(&out)
		in := &restoreInput{logged: true, paths: []string{"../../../../test/compat/testdata/v0.1.0/plain/full.snap"}}
		chain, files, err := openChain(cmd, nil, in)
		defer closeAll(files)
		require.NoError(t, err)
		time.Sleep(time.Minute)
		src, err := chain.Source(t.Context(), nil)
		require.NoError(t, err)
		_, err = snapshot.Copy(io.Discard, src)
		require.NoError(t, err)
		require.Equal(t, 1, strings.Count(out.String(), "checking"), out.String())
	})
}
