package cli_test

import (
	"context"
	"fmt"
	"net"
	"net/http"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// resolveTo gives every name these addresses until the test ends.
func resolveTo(t *testing.T, ips ...string) {
	t.Helper()
	system := *cli.LookupHost
	*cli.LookupHost = func(context.Context, string) ([]string, error) { return ips, nil }
	t.Cleanup(func() { *cli.LookupHost = system })
}

func TestNodesBehindOneName(t *testing.T) {
	ips := []string{"127.0.0.1", "127.0.0.2"}
	resolveTo(t, ips...)
	_, port, err := net.SplitHostPort(testkit.Addr(t))
	require.NoError(t, err)
	t.Setenv("KONSUL_HTTP_ADDR", "konsul.test:"+port)

	type write struct{ ip, key string }
	writes := make(chan write, 10)
	for _, ip := range ips {
		l, err := net.Listen("tcp", net.JoinHostPort(ip, port))
		require.NoError(t, err)
		bubble.Serve(t, l, &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodGet {
				writes <- write{ip, r.Header.Get("Idempotency-Key")}
				if len(writes) == 1 {
					panic(http.ErrAbortHandler)
				}
			}
			fmt.Fprintf(w, `{"modify_index":9,"node_id":%q,"level":"level-of-%[1]s"}`, ip)
		})})
	}

	run(t, "", "kv", "put", "k", "v").check(t, 0, "k is set (index 9)\n")
	require.Len(t, writes, 2)
	lost, repeated := <-writes, <-writes
	assert.NotEqual(t, lost.ip, repeated.ip)
	assert.NotEmpty(t, lost.key)
	assert.Equal(t, lost.key, repeated.key)

	assert.Regexp(t, `(?s)level-of-127.0.0.1.*level-of-127.0.0.2`, run(t, "", "cluster", "log-level").stdout)

	run(t, "", "cluster", "leave").check(t, 2, "")
	run(t, "", "cluster", "join", testkit.Addr(t)).check(t, 2, "")
	assert.Empty(t, writes)
}
