package programs

import (
	"net/http"
	"os"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// The first program of docs/other-languages.md needs python3-consul2.
func TestAConsulLibraryFollowsAPrefix(t *testing.T) {
	n := harness.Start(t, harness.Options{}).Leader()
	env := []string{"PATH=" + os.Getenv("PATH"), "CONSUL_HTTP_ADDR=" + n.HTTP}
	p := example(startWith(t, env, "/usr/bin/python3", "../../../docs/examples/config_consul.py"))
	p.await(t, "{}", 0)
	put(t, n, "/kv/app/color", "blue")
	p.await(t, "{'app/color': b'blue'}", 0)
}

// The program registers again when its instance was removed, and when a restore may have brought
// back an old address.
func TestTheExampleKeepsAServiceRegistered(t *testing.T) {
	n := harness.Start(t, harness.Options{}).Leader()
	env := []string{"PATH=" + os.Getenv("PATH"), "PYTHONDONTWRITEBYTECODE=1", "KONSUL_HTTP_ADDR=" + n.HTTP}
	p := example(startWith(t, env, "python3", "../../../docs/examples/service.py", "web", "8080"))
	p.await(t, "registered", 0)
	backup, err := n.Get(testkit.Context(t), "/snapshot")
	require.NoError(t, err)
	_, err = n.Do(testkit.Context(t), http.MethodDelete, "/services/web", nil)
	require.NoError(t, err)
	p.await(t, "registered", 1)
	put(t, n, "/snapshot", string(backup.Body))
	p.await(t, "registered", 2)
}
