package main

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/localapi"
	"github.com/neogan74/konsul/internal/testkit"
)

// healthAddr returns the address that `konsul health` asks.
func healthAddr(t *testing.T, target healthTarget) string {
	t.Helper()
	node, err := target.find()
	require.NoError(t, err)
	return node.Addr
}

// withoutAddress makes `konsul health` look for its node. If it finds none, it asks a reserved port
// instead of the default one.
func withoutAddress(t *testing.T) {
	t.Helper()
	t.Setenv("KONSUL_HTTP_ADDR", "")
	t.Setenv("KONSUL_PORT", testkit.Port(t))
}

// configFile writes a configuration file and returns its path.
func configFile(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "konsul.yaml")
	require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	return path
}

// Each step adds a source that overrides the earlier ones.
func TestHealthReadsTheConfigurationFile(t *testing.T) {
	t.Setenv("KONSUL_HTTP_ADDR", "")
	target := healthTarget{defaultFile: configFile(t, "http: {host: 10.0.0.1, port: 1}")}
	require.Equal(t, "10.0.0.1:1", healthAddr(t, target))
	t.Setenv("KONSUL_CONFIG", configFile(t, "http: {host: 0.0.0.0, port: 2}"))
	require.Equal(t, "127.0.0.1:2", healthAddr(t, target))
	t.Setenv("KONSUL_HTTP_ADDR", "other:3")
	require.Equal(t, "other:3", healthAddr(t, target))
	target.configFile = configFile(t, "http: {port: 4}")
	require.Equal(t, "127.0.0.1:4", healthAddr(t, target))
}

func TestHealthPrefersTheRecordedAddress(t *testing.T) {
	withoutAddress(t)
	dir := t.TempDir()
	require.NoError(t, localapi.Write(dir, localapi.Endpoint{Addr: "recorded:1"}))
	t.Setenv("KONSUL_CONFIG", configFile(t, "persistence:\n  data_dir: "+dir))
	require.Equal(t, "recorded:1", healthAddr(t, healthTarget{}))

	t.Setenv("KONSUL_CONFIG", configFile(t, "http: {prot: 1}"))
	code, _, stderr := command(t, nil, "health")
	require.Equal(t, exitUsage, code, stderr)
	t.Setenv("KONSUL_DATA_DIR", dir)
	require.Equal(t, "recorded:1", healthAddr(t, healthTarget{}), "a container stays healthy")
}
