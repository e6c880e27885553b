package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
)

// The cluster's secret is in its file, and nowhere else: not in what a node prints, sends, or
// stores.
func TestTheClustersSecretIsShownNowhere(t *testing.T) {
	t.Parallel()
	line := encryption.NewKeyLine()
	text := strings.TrimSpace(line)
	raw, err := base64.StdEncoding.DecodeString(text)
	require.NoError(t, err)
	dir := t.TempDir()
	file, data := filepath.Join(dir, "cluster.key"), filepath.Join(dir, "data")
	require.NoError(t, os.WriteFile(file, []byte(line), 0o600))

	var printed syncBuffer
	p := program{stdin: strings.NewReader(""), stdout: &printed, stderr: &printed}
	require.Equal(t, 0, run(context.Background(), []string{"--tls-cluster-key-file=" + file, "--print-config"}, p, func() {}))
	require.Contains(t, printed.String(), file)

	n := start(t, nil, "--tls-cluster-key-file="+file, "--data-dir="+data, "--log-level=trace")
	n.put("a", "1")
	responses := n.body("/metrics") + n.body("/health") + n.body("/cluster/status") + n.body("/export")
	require.NoError(t, os.WriteFile(file, []byte(text+"x\n"), 0o600)) // an error must not quote it
	n.signals <- syscall.SIGHUP
	n.logs("reloading the credentials for other nodes failed")
	n.stop()

	for what, out := range map[string]string{"--print-config": printed.String(), "a response": responses, "the log": n.stderr.String()} {
		require.NotContains(t, out, text, what)
	}
	require.NoError(t, filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if bytes.Contains(b, []byte(text)) || bytes.Contains(b, raw) {
			t.Errorf("%s has the secret", path)
		}
		return err
	}))
}
