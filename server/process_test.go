package server

import (
	"expvar"
	"flag"
	"fmt"
	"log" //nolint:depguard // to check that it is unchanged
	"math"
	"mime"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"runtime/pprof"
	"strings"
	"syscall"
	"testing"

	"github.com/go-chi/chi/v5"
	gometrics "github.com/hashicorp/go-metrics/compat" //nolint:depguard // as log
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"go.uber.org/goleak"

	"github.com/neogan74/konsul/internal/testkit"
)

// The test runs again in a new process, where no other test has started a node. It is serial,
// because until its exec the child would keep the ports that another test has just released.
func TestANodeLeavesItsProcessUnchanged(t *testing.T) {
	env := []string{"KONSUL_TEST_HOST=1", "GOMAXPROCS=3", "TMPDIR=" + os.TempDir(), "GOCOVERDIR=" + os.TempDir()}
	// testkit sets these.
	env = append(env, "KONSUL_AUTHOR=", "KONSUL_HTTP_ADDR=127.0.0.1:0", "NO_PROXY=*", "no_proxy=*",
		"AWS_ENDPOINT_URL=http://127.0.0.1:0", "AWS_ACCESS_KEY_ID=none", "AWS_SECRET_ACCESS_KEY=none",
		"AWS_CONFIG_FILE="+os.DevNull, "AWS_SHARED_CREDENTIALS_FILE="+os.DevNull, "AWS_EC2_METADATA_DISABLED=true")
	if os.Getenv("KONSUL_TEST_HOST") == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		child.Env = env
		output, err := child.CombinedOutput()
		require.NoError(t, err, "%s", output)
		require.Regexp(t, `^PASS\n(coverage.*\n)?$`, string(output), "a node prints nothing")
		return
	}
	t.Chdir(t.TempDir())
	require.NoError(t, os.Unsetenv("PWD")) // set by Chdir
	require.NoError(t, goleak.Find(), "imports start no goroutine")
	assertDefaults(t, env)
	opts := options(t, quickElection, "--data-dir="+t.TempDir(), "--dns-addr=127.0.0.1:0")
	before := inheritedState(t)
	files := openFiles(t)

	node, err := Start(Config{Options: opts})
	require.NoError(t, err)
	_, err = node.Client().Put(t.Context(), "a", []byte("1"))
	require.NoError(t, err)
	assertDefaults(t, env)
	assert.Equal(t, before, inheritedState(t))

	require.NoError(t, node.Close())
	testkit.Eventually(t, "the end of the node's goroutines", func() error { return goleak.Find() })
	assert.Equal(t, files, openFiles(t))
	created, err := os.ReadDir(".")
	require.NoError(t, err)
	assert.Empty(t, created)
}

// assertDefaults checks the state that is the same in every new Go process. The exceptions are
// those of docs/embedding.md.
func assertDefaults(t *testing.T, env []string) {
	t.Helper()
	assert.ElementsMatch(t, env, os.Environ())
	assert.Equal(t, 3, runtime.GOMAXPROCS(0))
	assert.Equal(t, 100, debug.SetGCPercent(100))
	assert.EqualValues(t, int64(math.MaxInt64), debug.SetMemoryLimit(-1))
	assert.Equal(t, 512<<10, runtime.MemProfileRate)
	assert.Zero(t, runtime.SetMutexProfileFraction(-1))
	assert.Zero(t, pprof.Lookup("block").Count())
	assert.Same(t, os.Stderr, log.Writer())
	assert.Equal(t, log.LstdFlags, log.Flags())
	assert.Zero(t, gometrics.Default().Config)

	var stacks strings.Builder
	require.NoError(t, pprof.Lookup("goroutine").WriteTo(&stacks, 1))
	assert.NotContains(t, stacks.String(), "os/signal.", "signal.Notify starts a goroutine")

	flag.VisitAll(func(f *flag.Flag) { assert.Regexp(t, `^test\.`, f.Name) })
	expvar.Do(func(v expvar.KeyValue) { assert.Regexp(t, `^(cmdline|memstats|badger_.*)$`, v.Key) })
	families, err := prometheus.DefaultGatherer.Gather()
	require.NoError(t, err)
	for _, family := range families {
		assert.Regexp(t, `^(go|process)_`, family.GetName())
	}
	for _, path := range []string{"/", "/metrics", "/debug/pprof/", "/debug/requests", "/debug/events"} {
		_, pattern := http.DefaultServeMux.Handler(httptest.NewRequest(http.MethodGet, path, nil))
		assert.Empty(t, pattern)
	}
}

// inheritedState returns the state that depends on the machine or on the version of a library.
func inheritedState(t *testing.T) map[string]any {
	t.Helper()
	umask := syscall.Umask(0o077)
	syscall.Umask(umask)
	router := chi.NewRouter()
	router.Handle("/", http.NotFoundHandler())
	state := map[string]any{"umask": umask, "methods of chi": len(router.Routes()[0].Handlers)}
	for _, resource := range []int{syscall.RLIMIT_NOFILE, syscall.RLIMIT_CORE, syscall.RLIMIT_AS} {
		var limit syscall.Rlimit
		require.NoError(t, syscall.Getrlimit(resource, &limit))
		state[fmt.Sprint("rlimit ", resource)] = limit
	}
	for _, extension := range []string{".js", ".css", ".svg", ".yaml", ".woff2", ".snap"} {
		state[extension] = mime.TypeByExtension(extension)
	}
	return state
}

func openFiles(t *testing.T) int {
	t.Helper()
	dir, err := os.Open("/dev/fd")
	require.NoError(t, err)
	defer dir.Close()
	names, err := dir.Readdirnames(0)
	require.NoError(t, err)
	return len(names)
}
