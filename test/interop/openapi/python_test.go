//go:build python

package openapi

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGeneratedPythonClient(t *testing.T) {
	_, err := exec.LookPath("openapi-python-client")
	require.NoError(t, err, "install the generator: python3 -m pip install 'openapi-python-client==0.29.*'")
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata")))
	client := filepath.Join(dir, "konsulapi")
	run(t, "openapi-python-client", "generate", "--meta", "none", "--output-path", client,
		"--url", startNode(t)+"/openapi.json")
	run(t, "python3", filepath.Join(dir, "calls.py"))
}
