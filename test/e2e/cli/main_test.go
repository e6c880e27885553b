//go:build e2e && linux

// Package cli_test tests what only a process of the program shows: signals, exit statuses, child
// processes and the environment. The other tests of the commands are in cmd/konsul.
package cli_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// inMemory is for a node whose disk does not matter to the test. It takes less CPU time.
var inMemory = harness.Options{Env: map[string]string{"KONSUL_PERSISTENCE_ENABLED": "false"}}

func TestAProxyRespondsInPlaceOfTheNode(t *testing.T) {
	t.Parallel()
	proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Retry-After", "60") // later than the timeout, so there is one attempt
		w.WriteHeader(http.StatusBadGateway)
	}))
	defer proxy.Close()
	behind := exec.Command(harness.Binary(t, harness.Plain), "kv", "get", "k", "--http-addr", "node.example")
	behind.Env = append(os.Environ(), "HTTP_PROXY="+proxy.URL, "NO_PROXY=", "no_proxy=")
	said, _ := behind.CombinedOutput()
	for _, text := range []string{
		"the proxy " + strings.TrimPrefix(proxy.URL, "http://") + " responded instead of node.example:8500", "NO_PROXY",
	} {
		if !strings.Contains(string(said), text) {
			t.Errorf("behind a proxy: %q does not say %q", said, text)
		}
	}
}
