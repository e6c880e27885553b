// Package openapi generates clients from the /openapi.json of a real node, and runs the programs
// in testdata with them: `make test-openapi` and `make test-openapi-python`. It is a module of its
// own, so that Konsul does not depend on the generator.
package openapi

import (
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	_ "github.com/oapi-codegen/runtime" // the generated client imports it
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestGeneratedGoClient(t *testing.T) {
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata")))
	client := filepath.Join(dir, "konsul.go")
	// Compiling takes most of the time: the client has 30,000 lines. The standard library keeps its
	// optimizations, because the build cache already has it.
	const fast = "-N -l -dwarf=false"
	run(t, "go", "run", "-gcflags=github.com/...="+fast, "-gcflags=golang.org/...="+fast, "-gcflags=go.yaml.in/...="+fast,
		"github.com/oapi-codegen/oapi-codegen/v2/cmd/oapi-codegen",
		"-generate", "types,client", "-package", "konsul", "-o", client, startNode(t)+"/openapi.json")
	run(t, "go", "test", "-count=1", "-vet=off", "-timeout=2m", "-gcflags="+fast, client, filepath.Join(dir, "calls_test.go"))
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
	konsul := os.Getenv("KONSUL_TEST_BINARY")
	require.NotEmpty(t, konsul, "KONSUL_TEST_BINARY does not name the program to test: run make test-openapi")
	key := filepath.Join(t.TempDir(), "cluster.key")
	run(t, konsul, "keygen", "--cluster", key)
	node := exec.CommandContext(t.Context(), konsul, "agent", "--acl-enabled", "--tls-cluster-key-file", key,
		"--port=0", "--raft-bind-addr=127.0.0.1:0", "--dns-addr=")
	node.Dir = t.TempDir()
	node.Env = []string{}
	log := filepath.Join(node.Dir, "log")
	file, err := os.Create(log)
	require.NoError(t, err)
	defer file.Close()
	node.Stderr = file
	require.NoError(t, node.Start())
	t.Cleanup(func() { _ = node.Wait() })

	var url string
	require.EventuallyWithT(t, func(t *assert.CollectT) {
		text, _ := os.ReadFile(log)
		address := regexp.MustCompile(`serving: api=(\S+)`).FindSubmatch(text)
		require.NotNil(t, address, "%s", text)
		url = "http://" + string(address[1])
		response, err := http.Get(url + "/health/ready")
		require.NoError(t, err)
		defer response.Body.Close()
		require.Equal(t, http.StatusOK, response.StatusCode, "%s", text)
	}, time.Minute, 20*time.Millisecond)
	t.Setenv("KONSUL_HTTP_ADDR", url)
	return url
}
