package server

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/persistence"
)

func TestTheZeroConfigHasTheDefaults(t *testing.T) {
	// A file in the place of the data directory ends the start before it takes the default ports.
	t.Chdir(t.TempDir())
	require.NoError(t, os.WriteFile("data", nil, 0o600))
	_, err := Start(Config{})
	require.ErrorContains(t, err, "not a directory")
}

func TestTheClientNeedsNoCertificate(t *testing.T) {
	t.Parallel()
	servers, users := certstest.New(t), certstest.New(t)
	own := servers.Node("node")
	n := start(t, quickElection, "--persistence-enabled=false", "--host=0.0.0.0", "--acl-enabled=false",
		"--tls-cert-file="+own.Cert, "--tls-key-file="+own.Key, "--tls-client-ca-file="+users.File)
	n.put("a", "1")

	transport := &http.Transport{TLSClientConfig: servers.Trust(), ForceAttemptHTTP2: true}
	_, err := (&http.Client{Transport: transport}).Get(n.localAPI() + "/kv/a")
	require.Error(t, err, "the port still requires a certificate")
	transport = &http.Transport{TLSClientConfig: servers.Trust(users.User("user", time.Hour)), ForceAttemptHTTP2: true}
	defer transport.CloseIdleConnections()
	resp, err := (&http.Client{Transport: transport}).Get(n.localAPI() + "/kv/a")
	require.NoError(t, err)
	defer resp.Body.Close()
	require.Equal(t, "HTTP/2.0 200", fmt.Sprint(resp.Proto, " ", resp.StatusCode))
}

func TestTheClientHasOnlyItsConfiguredToken(t *testing.T) {
	t.Parallel()
	secret := strings.Repeat("s", 32)
	file := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(file, []byte(secret), 0o600))
	for _, token := range []string{"", secret} {
		opts := options(t, quickElection, "--persistence-enabled=false", "--acl-enabled",
			"--acl-bootstrap-token-file="+file)
		node, err := Start(Config{Options: opts, ClientToken: token})
		require.NoError(t, err)
		defer node.Close()
		require.NoError(t, node.WaitReady(testkit.Context(t)))
		_, err = node.Client().Put(t.Context(), "a", nil)
		require.Equal(t, token == secret, err == nil, "%v", err)
		require.NoError(t, node.Engine().Set("a", nil))
	}
}

func TestCallsFailAfterClose(t *testing.T) {
	t.Parallel()
	n := start(t, quickElection, "--persistence-enabled=false")
	n.put("a", "1")
	ctx := testkit.Context(t)
	n.stop()
	_, err := n.Client().Put(ctx, "a", nil)
	require.ErrorIs(t, err, errClosed)
	require.NotErrorIs(t, err, client.ErrOutcomeUnknown)
	require.ErrorIs(t, n.WaitReady(ctx), errClosed)
}

func TestWaitReadyGivesTheReason(t *testing.T) {
	t.Parallel()
	n := launch(t, nil, "--data-dir="+t.TempDir(), "--bootstrap-expect=0")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	err := n.WaitReady(ctx)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorContains(t, err, "not in a cluster yet")
}

func TestClientsCannotDebugTheProgramByDefault(t *testing.T) {
	t.Parallel()
	n := start(t, quickElection, "--persistence-enabled=false")
	defer http.DefaultClient.CloseIdleConnections()
	require.Contains(t, n.body("/debug/pprof/heap"), "AllowDebug")
	_, body := n.send("PUT", "/debug/log-level", `{"level":"trace"}`)
	require.Contains(t, body, "AllowDebug")
	require.False(t, n.log.IsTrace())
}

func TestARegistryOutlivesItsNode(t *testing.T) {
	t.Parallel()
	cfg := Config{Options: options(t, nil, "--persistence-enabled=false"), Metrics: prometheus.NewRegistry()}
	for range 2 {
		node, err := Start(cfg)
		require.NoError(t, err)
		_, err = Start(cfg)
		require.ErrorContains(t, err, "its own Config.Metrics")
		require.NoError(t, node.Close())
		left, err := cfg.Metrics.Gather()
		require.NoError(t, err)
		require.Empty(t, left)
	}
}

func TestTheEngineDoesNotFillTheDisk(t *testing.T) {
	t.Parallel()
	opts := options(t, quickElection, "--data-dir="+t.TempDir())
	opts.Persistence.BackupDir = t.TempDir()
	node, err := Start(Config{Options: opts})
	require.NoError(t, err)
	defer node.Close()
	require.NoError(t, node.WaitReady(testkit.Context(t)))
	require.NoError(t, node.Engine().Backup("a.snap"))
	require.NoError(t, node.Close())

	opts.Persistence.MinFreeSpace = 1 << 60
	full, err := Start(Config{Options: opts})
	require.NoError(t, err)
	defer full.Close()
	testkit.Until(t, "a leader", full.IsLeader)
	require.ErrorIs(t, full.Engine().Set("a", nil), persistence.ErrDiskFull)
	require.ErrorIs(t, full.Engine().Backup("b.snap"), persistence.ErrDiskFull)
	files, err := os.ReadDir(opts.Persistence.BackupDir)
	require.NoError(t, err)
	require.Len(t, files, 1, "the failed backup leaves no file")
}
