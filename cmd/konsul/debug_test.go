//go:build !windows

package main

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// unpack returns the files of an archive of konsul debug. It also decompresses the profiles.
func unpack(t *testing.T, packed []byte) map[string]string {
	t.Helper()
	gunzip := func(b []byte) []byte {
		z, err := gzip.NewReader(bytes.NewReader(b))
		require.NoError(t, err)
		b, err = io.ReadAll(z)
		require.NoError(t, err)
		return b
	}
	files := map[string]string{}
	for r := tar.NewReader(bytes.NewReader(gunzip(packed))); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return files
		}
		require.NoError(t, err)
		data, err := io.ReadAll(r)
		require.NoError(t, err)
		if strings.HasSuffix(h.Name, ".pprof") {
			data = gunzip(data)
		}
		files[strings.TrimPrefix(h.Name, "konsul-debug/")] = string(data)
	}
}

// The test is serial, because it profiles the whole process, and for the reason that
// sendAsSoonAsReady gives.
func TestDebugAndLogLevel(t *testing.T) {
	testkit.Long(t)
	clusterKey, masterKey := encryption.NewKeyLine(), encryption.NewKeyLine()
	token, key, value, name := rand.Text()+rand.Text(), rand.Text(), rand.Text(), rand.Text()
	tokenFile := tempFile(t, token)
	ports := []string{testkit.Port(t), testkit.Port(t), testkit.Port(t)}
	var nodes []*testNode
	for i, port := range ports {
		n, started := launch(t, nil, "--acl-enabled", "--acl-bootstrap-token-file="+tokenFile,
			"--tls-cluster-key-file="+tempFile(t, clusterKey),
			"--persistence-encryption-key-file="+tempFile(t, masterKey), "--bootstrap-expect=3",
			"--join=127.0.0.1:"+strings.Join(ports, ",127.0.0.1:"),
			fmt.Sprint("--node-id=n", i), "--port="+port, "--data-dir="+t.TempDir())
		n.url = "http://" + n.address(started)
		nodes = append(nodes, n)
	}
	for _, n := range nodes {
		for path, body := range map[string]string{
			"/kv/" + key:        value,
			"/services/" + name: fmt.Sprintf(`{"address":"h","port":1,"meta":{"a":%q}}`, value),
		} {
			testkit.Until(t, "a write", func() bool {
				status, _ := n.send("PUT", path, token, body)
				return status == http.StatusOK
			})
		}
	}
	addresses := nodes[0].url + "," + nodes[1].url + "," + nodes[2].url
	konsul := func(want int, args ...string) string {
		t.Helper()
		code, stdout, stderr := command(t, nil,
			append(args, "--http-addr", addresses, "--token-file", tokenFile, "--timeout=1m")...)
		require.Equal(t, want, code, stderr)
		return stdout + stderr
	}
	testkit.Until(t, "the addresses of all members", func() bool {
		_, peers := nodes[0].send("GET", "/cluster/peers", token, "")
		return strings.Count(peers, `"api_address":"127`) == 3
	})

	require.Equal(t, "n1: error\n", konsul(0, "cluster", "log-level", "error", "--node=n1"))
	nodes[1].logs("log level changed: from=info to=error")
	require.Equal(t, "n0: info\nn1: error\nn2: info\n", konsul(0, "cluster", "log-level"))
	konsul(2, "cluster", "log-level", "loud")
	status, _ := nodes[0].send("PUT", "/debug/log-level", token, `{"level":"off"}`)
	require.Equal(t, http.StatusBadRequest, status)

	path := filepath.Join(t.TempDir(), "all.tar.gz")
	konsul(0, "debug", path, "--seconds=1")
	packed, err := os.ReadFile(path)
	require.NoError(t, err)
	files := unpack(t, packed)
	for _, id := range []string{"n0", "n1", "n2"} {
		for file, text := range map[string]string{
			"status.json":        `"node_id": "` + id,
			"health.json":        `"node_id": "` + id,
			"config.yaml":        `node_id: "` + id,
			"metrics-before.txt": "konsul_raft_",
			"metrics-after.txt":  "konsul_raft_",
			"goroutine.pprof":    "raftstore",
			"heap.pprof":         "inuse_space",
		} {
			require.True(t, strings.Contains(files["node-"+id+"/"+file], text), "%s of %s; %s",
				file, id, files["errors.txt"])
		}
	}
	for line := range strings.Lines(files["errors.txt"]) {
		require.Contains(t, line, "cpu profiling already in use",
			"the nodes share this process, and nothing else fails")
	}
	require.Contains(t, konsul(1, "debug", path), "exists")

	// Without a majority, the last node still responds.
	nodes[1].stop()
	nodes[2].stop()
	testkit.Until(t, "the loss of the leader", func() bool {
		_, body := nodes[0].send("GET", "/cluster/status", token, "")
		return strings.Contains(body, `"leader_id":""`)
	})
	require.Contains(t, konsul(1, "cluster", "log-level", "debug"), "n0: debug\n")
	nodes[0].logs("[DEBUG] konsul.raftstore")
	code, stdout, stderr := command(t, nil, "debug", "-", "--seconds=1", "--trace", "--http-addr", nodes[0].url,
		"--token-file", tokenFile, "--timeout=1m")
	require.Zero(t, code, stderr)
	require.Contains(t, stderr, "incomplete")
	alone := unpack(t, []byte(stdout))
	require.Regexp(t, "^n1: .*\nn2: .*\n$", alone["errors.txt"])
	require.Contains(t, alone["node-n0/cpu.pprof"], "nanoseconds")
	require.Contains(t, alone["node-n0/trace.out"], "go 1.")

	secrets := []string{token, key, value, name}
	for _, line := range []string{clusterKey, masterKey} {
		raw, err := base64.StdEncoding.DecodeString(strings.TrimSpace(line))
		require.NoError(t, err)
		secrets = append(secrets, string(raw))
	}
	for _, archive := range []map[string]string{files, alone} {
		for file, data := range archive {
			for i, s := range secrets {
				for _, form := range []string{
					s, hex.EncodeToString([]byte(s)), base64.StdEncoding.EncodeToString([]byte(s)),
				} {
					require.False(t, strings.Contains(data, form[:16]), "%s has secret %d", file, i)
				}
			}
		}
	}
}
