package main

import (
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
)

func TestARunningCommandFollowsItsAuthorities(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	old, next := certstest.New(t), certstest.New(t)
	dir, port := t.TempDir(), "--port="+testkit.Port(t)
	first, _ := startSecure(t, dir, old.Node("server"), old.Trust(), port)
	watch, _ := launchProgram(t, nil, "kv", "watch", "color", "--http-addr", first.url, "--cacert", old.File)
	waits := func(n *testNode, ca *certstest.Authority) {
		n.http.Transport = &http.Transport{TLSClientConfig: ca.Trust()}
		testkit.Until(t, "the watch", func() bool {
			return strings.Contains(n.body("/metrics"), "konsul_http_waiting 1")
		})
	}
	waits(first, old)
	first.stop()

	authority, err := os.ReadFile(next.File)
	require.NoError(t, err)
	require.NoError(t, os.WriteFile(old.File, authority, 0o600))
	time.Sleep(time.Second) // a client reads the file at most this often
	second, _ := startSecure(t, dir, next.Node("server"), next.Trust(), port)
	waits(second, next)
	watch.cancel()
}
