// Package openapi checks /openapi.json against the routes and against real traffic. It also
// generates clients from it, and runs the programs in testdata with them: `.ci/run openapi`. The
// build tag python adds a client in Python.
package openapi

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	_ "github.com/oapi-codegen/runtime" // the generated client imports it
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestGeneratedGoClient(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata")))
	client := filepath.Join(dir, "konsul.go")
	run(t, "go", "tool", "oapi-codegen", "-generate", "types,client", "-package", "konsul", "-o", client,
		startNode(t)+"/openapi.json")
	// Compiling takes most of the time: the client has 30,000 lines.
	const fast = "-N -l -dwarf=false"
	run(t, "go", "test", "-count=1", "-vet=off", "-timeout=2m", "-gcflags="+fast, client,
		filepath.Join(dir, "calls_test.go"))
}

func run(t *testing.T, name string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), name, args...)
	out, err := cmd.CombinedOutput()
	require.NoError(t, err, "%s\n%s", cmd, out)
}

// startNode starts a node that requires tokens, and returns its URL. The programs of the test find
// the URL in KONSUL_HTTP_ADDR.
func startNode(t *testing.T) string {
	t.Helper()
	c := harness.Start(t, harness.Options{Env: map[string]string{
		"KONSUL_ACL_ENABLED":          "true",
		"KONSUL_TLS_CLUSTER_KEY_FILE": harness.ClusterSecret(t),
	}})
	url := "http://" + c.Nodes[0].HTTP
	t.Setenv("KONSUL_HTTP_ADDR", url)
	return url
}
