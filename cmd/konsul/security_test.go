package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/security/nodetls"
	"github.com/neogan74/konsul/internal/testkit"
)

// The cluster's secret is in its file, and nowhere else: not in what a node prints, sends, or
// stores. The same holds for the secret of a token.
func TestTheClustersSecretIsShownNowhere(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	line := encryption.NewKeyLine()
	text := strings.TrimSpace(line)
	raw, err := base64.StdEncoding.DecodeString(text)
	require.NoError(t, err)
	dir := t.TempDir()
	file, data := filepath.Join(dir, "cluster.key"), filepath.Join(dir, "data")
	require.NoError(t, os.WriteFile(file, []byte(line), 0o600))

	var printed testkit.Log
	p := program{stdin: strings.NewReader(""), stdout: &printed, stderr: &printed}
	require.Equal(t, 0,
		run(context.Background(), []string{"--tls-cluster-key-file=" + file, "--print-config"}, p, func() {}))
	require.Contains(t, printed.String(), file)

	n := start(t, nil, "--tls-cluster-key-file="+file, "--data-dir="+data, "--log-level=trace")
	n.put("a", "1")
	token, err := os.ReadFile(firstToken(t, n))
	require.NoError(t, err)
	token = bytes.TrimSpace(token)
	responses := n.body("/metrics") + n.body("/health") + n.body("/cluster/status") + n.body("/export")
	require.NoError(t, os.WriteFile(file, []byte(text+"x\n"), 0o600)) // an error must not quote it
	n.signals <- syscall.SIGHUP
	n.logs("reloading the credentials for other nodes failed")
	n.stop()

	for what, out := range map[string]string{
		"--print-config": printed.String(),
		"a response":     responses,
		"the log":        n.stderr.String(),
	} {
		require.NotContains(t, out, text, what)
		require.NotContains(t, out, string(token), what)
	}
	require.NoError(t, filepath.WalkDir(data, func(path string, d fs.DirEntry, err error) error {
		if err != nil || !d.Type().IsRegular() {
			return err
		}
		b, err := os.ReadFile(path)
		if bytes.Contains(b, []byte(text)) || bytes.Contains(b, raw) || bytes.Contains(b, token) {
			t.Errorf("%s has a secret", path)
		}
		return err
	}))
}

// With certificates of their own, only the command of an operator with a token adds a node.
func TestAnOperatorAdmitsANodeWithItsOwnCertificate(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	ca, audit := certstest.New(t), filepath.Join(t.TempDir(), "audit")
	args := func(id string, more ...string) []string {
		pair, err := ca.Server([]string{id, nodetls.Name}, time.Hour)
		require.NoError(t, err)
		f := ca.Write(id, pair)
		return append(more, "--raft-node-id="+id, "--data-dir="+t.TempDir(), "--acl-enabled",
			"--tls-peer-cert-file="+f.Cert, "--tls-peer-key-file="+f.Key, "--tls-peer-ca-file="+ca.File)
	}
	member := start(t, nil, args("n1", "--audit-file="+audit)...)
	token := firstToken(t, member)
	n, started := launch(t, nil, args("n2", "--bootstrap-expect=0", "--join="+member.url,
		"--audit-file="+t.TempDir()+"/audit.log")...)
	join := []string{"cluster", "join", member.url, "--timeout=1m", "--http-addr", n.address(started)}
	n.logs("to admit node n2")

	code, _, stderr := command(t, nil, join...)
	require.Equal(t, exitFailed, code, stderr)
	require.Contains(t, stderr, "the request has no token")
	code, stdout, stderr := command(t, nil, append(join, "--token-file", token)...)
	require.Zero(t, code, stderr)
	require.Contains(t, stdout, "n2 has joined")
	for _, want := range []string{
		`"route":"/cluster/join","what":["n2"],"status":200`, `"event":"admit","what":["n2"],"address":"127.`,
	} {
		testkit.Until(t, want+" in the audit log", func() bool {
			b, _ := os.ReadFile(audit)
			return strings.Contains(string(b), want)
		})
	}
}
