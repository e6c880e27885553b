//go:build !windows

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAHostAgentWarnsAboutExposedTokenFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(path, []byte("s3cr3t"), 0o600))
	for mode, warnings := range map[os.FileMode]int{0o600: 0, 0o640: 0, 0o644: 2} {
		require.NoError(t, os.Chmod(path, mode))
		var log strings.Builder
		f := hostFlags{tokenFile: path, defaultTokenFile: path}
		f.Logger = hclog.New(&hclog.LoggerOptions{Output: &log})
		settings, err := f.settings()
		require.NoError(t, err)
		assert.Equal(t, "s3cr3t", settings.Tokens.Agent)
		assert.Equal(t, warnings, strings.Count(log.String(), "chmod 600"), mode)
		assert.NotContains(t, log.String(), "s3cr3t")
	}
}
