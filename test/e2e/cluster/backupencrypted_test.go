//go:build e2e

package cluster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/test/harness"
)

func TestEncryptedBackupsPassThroughAHostAgentAndV1(t *testing.T) {
	harness.Parallel(t)
	c := harness.Start(t, harness.Options{Env: settings(keyFileVariable, newKeyFile(t))})
	n := c.Nodes[0]
	host := c.StartHostAgent("app1", "--advertise-addr", "192.0.2.7")
	for _, via := range []*harness.Node{n, host} {
		for _, route := range []string{"/snapshot", "/v1/snapshot"} {
			mustPut(t, n, "color", "blue")
			backup := eventuallyOK(t, via, "GET", route, "").Body
			require.True(t, encryption.Encrypted(backup), "%s of %s", route, via.Name)
			mustPut(t, n, "color", "red")
			eventuallyOK(t, via, "PUT", route, string(backup))
			require.NoError(t, wantValue(n, "color", "blue", 0))
		}
	}

	file := filepath.Join(t.TempDir(), "a.snap")
	mustRun(t, n, "backup", "save", file, "--http-addr", host.HTTP)
	backup, err := os.ReadFile(file)
	require.NoError(t, err)
	require.True(t, encryption.Encrypted(backup))
	mustPut(t, n, "color", "red")
	mustRun(t, n, "backup", "restore", "--yes", file, "--http-addr", host.HTTP)
	require.NoError(t, wantValue(n, "color", "blue", 0))
}
