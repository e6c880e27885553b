package main

import (
	"bufio"
	"context"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
)

// startSecure runs a node with HTTPS. The returned client uses trust.
func startSecure(
	t *testing.T, dir string, files certstest.Files, trust *tls.Config, args ...string,
) (*testNode, *client.Client) {
	t.Helper()
	n, started := launch(t, quickElection, append([]string{"--data-dir=" + dir,
		"--tls-cert-file=" + files.Cert, "--tls-key-file=" + files.Key}, args...)...)
	n.url = "https://" + n.address(started)
	c, err := client.New(client.Config{Addresses: []string{strings.TrimPrefix(n.url, "https://")}, TLS: trust})
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	testkit.Until(t, "the node to be ready", func() bool { return c.Admin().Ready(t.Context()) == nil })
	return n, c
}

func TestClientCertificates(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	ca, other := certstest.New(t), certstest.New(t)
	node := ca.Node("node")
	user := ca.User("user", time.Hour)
	expired := ca.User("expired", -time.Minute)
	untrusted := other.User("untrusted", time.Hour)
	for _, auth := range []string{"require", "optional"} {
		n, _ := startSecure(t, t.TempDir(), node, ca.Trust(user), "--tls-client-ca-file="+ca.File,
			"--tls-client-auth="+auth)
		for name, c := range map[string]struct {
			shown []certstest.Files
			want  bool
		}{
			"of the authority": {[]certstest.Files{user}, true},
			"none":             {nil, auth == "optional"},
			"expired":          {[]certstest.Files{expired}, false},
			"of another one":   {[]certstest.Files{untrusted}, false},
		} {
			one, err := client.New(client.Config{
				Addresses:    []string{n.url},
				TLS:          ca.Trust(c.shown...),
				RetryTimeout: -1,
			})
			require.NoError(t, err)
			_, err = one.Put(t.Context(), "a", []byte("x"))
			require.Equal(t, c.want, err == nil, "%s, certificate %s: %v", auth, name, err)
			if !c.want {
				require.ErrorIs(t, err, client.ErrUnreachable, "nothing can have been applied")
				require.ErrorContains(t, err, "it does not accept this client's certificate")
			}
			one.CloseIdleConnections()
		}
		n.stop()
	}
}

// Certificates are replaced during a watch and writes, without an error.
func TestReloadOfCertificates(t *testing.T) {
	t.Parallel()
	ca := certstest.New(t)
	files := ca.Node("node")
	n, c := startSecure(t, t.TempDir(), files, ca.Trust())
	defer n.stop()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	serial := func() string {
		conn, err := tls.Dial("tcp", strings.TrimPrefix(n.url, "https://"), ca.Trust())
		require.NoError(t, err)
		defer conn.Close()
		return conn.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}
	watch, err := (&http.Client{Transport: &http.Transport{TLSClientConfig: ca.Trust()}}).Get(n.url + "/watch?prefix=")
	require.NoError(t, err)
	defer watch.Body.Close()
	wrote := make(chan error, 1)
	go func() {
		for ctx.Err() == nil {
			if _, err := c.Put(context.Background(), "a", []byte("x")); err != nil {
				wrote <- err
				return
			}
		}
		wrote <- nil
	}()

	before := serial()
	ca.Node("node")
	n.signals <- syscall.SIGHUP
	testkit.Until(t, "the new certificate", func() bool { return serial() != before })

	before = serial()
	require.NoError(t, os.WriteFile(files.Cert, []byte("no certificate"), 0o600))
	n.signals <- syscall.SIGHUP
	health := func() string {
		resp, err := (&http.Client{
			Transport: &http.Transport{TLSClientConfig: ca.Trust(), DisableKeepAlives: true},
		}).Get(n.url + "/health")
		require.NoError(t, err)
		defer resp.Body.Close()
		var report struct{ Status, Reason string }
		require.NoError(t, json.NewDecoder(resp.Body).Decode(&report))
		return report.Status + ": " + report.Reason
	}
	testkit.Until(t, "degraded health", func() bool {
		return strings.Contains(health(), "degraded: the certificate of the API was not replaced")
	})
	require.Equal(t, before, serial())
	n.logs("the old one stays")
	ca.Node("node")
	n.signals <- syscall.SIGHUP
	testkit.Until(t, "good health", func() bool { return strings.HasPrefix(health(), "healthy") })

	cancel()
	require.NoError(t, <-wrote)
	_, err = c.Put(t.Context(), "last", []byte("x"))
	require.NoError(t, err)
	lines := bufio.NewScanner(watch.Body)
	for lines.Scan() && !strings.Contains(lines.Text(), `"key":"last"`) {
	}
	require.NoError(t, lines.Err())
	require.Contains(t, lines.Text(), `"last"`, "the watch that was open from the beginning")
}

// Three nodes that require client certificates form a cluster over HTTPS with their own
// certificates, a fourth joins, and the commands work with the environment variables.
func TestAClusterOverHTTPS(t *testing.T) {
	testkit.Long(t)
	ca := certstest.New(t)
	user := ca.User("user", time.Hour)
	var ports, join []string
	for range 4 {
		ports = append(ports, testkit.Port(t))
		join = append(join, "localhost:"+ports[len(ports)-1])
	}
	var nodes []*testNode
	add := func(i int, args ...string) {
		files := ca.Node(fmt.Sprint("node", i))
		n, _ := launch(t,
			[]string{"KONSUL_CACERT=/nonexistent", "KONSUL_CLIENT_CERT=/nonexistent", "KONSUL_TLS_SERVER_NAME=x"},
			append([]string{
				"--port=" + ports[i], "--data-dir=" + t.TempDir(), "--persistence-backup-dir=" + t.TempDir(),
				"--node-id=" + fmt.Sprint("n", i),
				"--tls-cert-file=" + files.Cert, "--tls-key-file=" + files.Key, "--tls-client-ca-file=" + ca.File,
				"--join=" + strings.Join(join[:3], ",")}, args...)...)
		nodes = append(nodes, n)
	}
	for i := range 3 {
		add(i, "--bootstrap-expect=3")
	}
	t.Setenv("KONSUL_HTTP_ADDR", strings.Join(join[:3], ","))
	t.Setenv("KONSUL_CACERT", ca.File)
	t.Setenv("KONSUL_CLIENT_CERT", user.Cert)
	t.Setenv("KONSUL_CLIENT_KEY", user.Key)
	testkit.Until(t, "the first write", func() bool {
		code, _, _ := command(t, nil, "kv", "put", "a", "x", "--timeout=5s")
		return code == 0
	})
	add(3)
	members := func() string {
		_, stdout, _ := command(t, nil, "cluster", "peers")
		return stdout
	}
	testkit.Until(t, "four members", func() bool {
		return strings.Count(members(), "https://127.0.0.1:") == 4
	})
	code, stdout, stderr := command(t, nil, "kv", "get", "a", "--raw", "--http-addr=https://"+join[3])
	require.Equal(t, 0, code, stderr)
	require.Equal(t, "x", stdout)
	testkit.Until(t, "the first node to be ready", func() bool {
		code, _, _ := command(t, nil, "health", "--http-addr", join[0])
		return code == 0
	})
	for _, n := range nodes {
		n.signals <- syscall.SIGTERM
	}
	for _, n := range nodes {
		require.Equal(t, 0, n.wait(), n.stderr)
	}
}

func TestErrorsOfHTTPSSayWhatToDo(t *testing.T) {
	testkit.Long(t)
	ca, other := certstest.New(t), certstest.New(t)
	dir := t.TempDir()
	n, _ := startSecure(t, dir, ca.Node("node"), ca.Trust())
	defer n.stop()
	plain := start(t, quickElection, "--data-dir="+t.TempDir())
	defer plain.stop()
	addr := strings.TrimPrefix(n.url, "https://")
	plainAddr := strings.TrimPrefix(plain.url, "http://")
	trusted := "--cacert=" + ca.File
	const giveAuthority = "--cacert or KONSUL_CACERT"
	for name, c := range map[string]struct {
		addr  string
		flags []string
		code  int
		want  string
	}{
		"http to https":     {addr, nil, exitFailed, "use the address https://" + addr},
		"https to http":     {plainAddr, []string{trusted}, exitFailed, "use the address " + plain.url},
		"no authority":      {n.url, nil, exitFailed, giveAuthority},
		"another authority": {n.url, []string{"--cacert=" + other.File}, exitFailed, giveAuthority},
		"wrong name":        {n.url, []string{trusted, "--tls-server-name=node9"}, exitFailed, "--tls-server-name"},
		"half a pair":       {n.url, []string{"--client-cert=" + ca.File}, exitUsage, "must be used together"},
		"no such file":      {n.url, []string{"--cacert=/none.pem"}, exitUsage, "--cacert: open /none.pem"},
	} {
		code, _, stderr := command(t, nil,
			append([]string{"kv", "put", "a", "x", "--http-addr", c.addr}, c.flags...)...)
		require.Equal(t, c.code, code, name)
		require.Contains(t, stderr, c.want, name)
		require.Equal(t, 1, strings.Count(stderr, "\n"), stderr)
	}
	// With both addresses in the list, clients survive the change from http to https.
	code, _, stderr := command(t, nil, "kv", "put", "a", "x", "--http-addr=http://"+addr+","+n.url, "--cacert="+ca.File)
	require.Equal(t, 0, code, stderr)

	// With --cacert, the health check uses HTTPS at the address of the node's variables.
	withoutAddress(t)
	t.Setenv("KONSUL_PORT", strings.TrimPrefix(addr, "127.0.0.1:"))
	code, _, stderr = command(t, nil, "health", "--timeout=1m", "--cacert="+ca.File)
	require.Equal(t, 0, code, stderr)

	// The certificate in the configuration file selects HTTPS.
	file := configFile(t, "tls: {cert_file: node.pem, key_file: node-key.pem}")
	code, _, stderr = command(t, nil, "health", "--timeout=1m", "--config", file)
	require.Equal(t, 0, code, stderr)
	n.logs("console=https://" + addr + "/ui/")

	// A container's health check only has the data directory.
	withoutAddress(t)
	t.Setenv("KONSUL_DATA_DIR", dir)
	code, _, stderr = command(t, nil, "health", "--timeout=1m")
	require.Equal(t, 0, code, stderr)

	resp, err := n.http.Get("http://" + addr + "/")
	require.NoError(t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(t, err)
	require.Contains(t, string(text), "HTTP request to an HTTPS server")
}

func TestCertificateCommands(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "certs")
	code, _, stderr := command(t, nil, "tls", "cert", "node1", "-o", dir)
	require.Equal(t, 1, code)
	require.Contains(t, stderr, "konsul tls ca -o "+dir)
	for _, c := range []struct {
		args []string
		next string
	}{
		{[]string{"ca"}, "konsul tls cert NAME"},
		{[]string{"cert", "node1", "10.0.0.1"}, "tls.cert_file"},
		{[]string{"cert", "--client", "me"}, "tls.client_ca_file"},
	} {
		args := append(append([]string{"tls"}, c.args...), "-o", dir)
		code, stdout, stderr := command(t, nil, args...)
		require.Equal(t, 0, code, stderr)
		require.Contains(t, stdout, c.next)
		code, _, stderr = command(t, nil, args...)
		require.Equal(t, 1, code)
		require.Contains(t, stderr, "--force replaces it")
	}
	for _, name := range []string{"ca-key.pem", "node1-key.pem", "me-key.pem"} {
		info, err := os.Stat(filepath.Join(dir, name))
		require.NoError(t, err)
		require.Equal(t, os.FileMode(0o600), info.Mode().Perm(), name)
	}
	code, _, stderr = command(t, nil, "tls", "cert", "node1", "-o", dir, "--force")
	require.Equal(t, 0, code, stderr)
	code, _, _ = command(t, nil, "tls", "cert", "../node1", "-o", dir)
	require.Equal(t, 2, code)
	exits(t, "tls cert node2 --days 200000 -o "+dir, 2, "at most 100000")
	n, _ := launch(t, nil, "--data-dir="+t.TempDir(),
		"--tls-cert-file="+filepath.Join(dir, "node1.pem"), "--tls-key-file="+filepath.Join(dir, "me-key.pem"))
	require.Equal(t, 2, n.wait(), "a key that does not belong to the certificate")
	require.Contains(t, n.stderr.String(), "tls.cert_file")
}
