package server

import (
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/server/config"
)

// secretFile returns a new file that is valid as a key, a cluster secret and a token.
func secretFile(t *testing.T) (path, secret string) {
	t.Helper()
	path, secret = filepath.Join(t.TempDir(), "secret"), encryption.NewKeyLine()
	require.NoError(t, os.WriteFile(path, []byte(secret), 0o600))
	return path, strings.TrimSpace(secret)
}

func requireKeepsTokens(t *testing.T, dir string) {
	t.Helper()
	s, err := Start(Config{Options: options(t, nil, "--data-dir="+dir)})
	if err == nil {
		require.NoError(t, s.Close())
	}
	require.ErrorIs(t, err, config.ErrInvalid)
	require.ErrorContains(t, err, "acl.enabled is not set, but tokens protect the data")
}

func TestANodeDropsItsTokensOnlyOnRequest(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	key, _ := secretFile(t)
	data := "--data-dir=" + dir
	start(t, quickElection, data, "--acl-enabled", "--tls-cluster-key-file="+key).stop()
	requireKeepsTokens(t, dir)
	require.ErrorContains(t, Check(Config{Options: options(t, nil, data)}), "acl.enabled is not set")

	n := start(t, quickElection, data, "--acl-enabled=false")
	n.put("a", "1")
	n.stop()
	n = start(t, quickElection, data)
	require.Equal(t, "1", n.get("a"))
	n.stop()

	n = start(t, quickElection, data, "--acl-enabled", "--tls-cluster-key-file="+key)
	status, _ := n.send(http.MethodGet, "/kv/a", "")
	require.Equal(t, http.StatusUnauthorized, status)
	n.stop()
	requireKeepsTokens(t, dir)
}

// An earlier version and an offline restore do not record whether tokens are required.
func TestTheTokensOfAnEarlierDirectoryStayRequired(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	key, _ := secretFile(t)
	start(t, quickElection, "--data-dir="+dir, "--acl-enabled", "--tls-cluster-key-file="+key,
		"--acl-bootstrap-token-file="+key).stop()
	id, err := datadir.Load(dir, "")
	require.NoError(t, err)
	require.NoError(t, id.SetTokens(datadir.TokensUnknown))
	requireKeepsTokens(t, dir)
	requireKeepsTokens(t, dir) // the refused start has recorded nothing
}

func TestTheOptionsOfANodeDecideWhetherItMayJoin(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	key, token := secretFile(t)
	tls, tokens, encrypted := "--tls-cluster-key-file="+key, "--acl-enabled", "--persistence-encryption-key-file="+key
	dir := "--data-dir=" + t.TempDir()
	audit, exclude := "--audit-file="+t.TempDir()+"/audit.log", "--persistence-history-exclude=password"
	first := start(t, nil, dir, tls, tokens, encrypted, audit, exclude, "--acl-bootstrap-token-file="+key)
	_, err := first.client(token).Put(t.Context(), "password", []byte("hunter2"))
	require.NoError(t, err)
	join := func(args ...string) *testNode {
		return launch(t, nil, append(args, "--data-dir="+t.TempDir(), tls, "--join="+first.Addr())...)
	}
	for want, args := range map[string][]string{
		"start it with acl.enabled: true;":              {encrypted, audit, exclude, "--acl-enabled=false"},
		"start it with persistence.encryption.key_file": {tokens},
		"start it with audit.file;":                     {tokens, encrypted, exclude},
		"in persistence.history_exclude;":               {tokens, encrypted, audit},
	} {
		n := join(args...)
		n.logs(want)
		require.False(t, n.store.HasState())
		n.stop()
	}

	first.stop()
	_, err = Start(Config{Options: options(t, nil, dir, tls, tokens)})
	require.ErrorContains(t, err, "encryption at rest")

	first = start(t, nil, dir, tls, tokens, encrypted, "--persistence-encryption-admit-unencrypted")
	require.NoError(t, join(tokens).WaitReady(testkit.Context(t)))
}
