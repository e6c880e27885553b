package server

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/spf13/pflag"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/server/config"
)

func TestMain(m *testing.M) {
	testkit.MostlyWaiting()
	testkit.Main(m)
}

// quickElection shortens the start of a node. It is too short for a node with peers.
var quickElection = []string{"KONSUL_RAFT_HEARTBEAT_TIMEOUT=100ms", "KONSUL_RAFT_ELECTION_TIMEOUT=100ms"}

// testNode is a node with its log.
type testNode struct {
	*Server
	t      testing.TB
	url    string
	output *testkit.Log
}

// options returns the options for free ports and no DNS, unless env or args set others.
func options(t testing.TB, env []string, args ...string) *config.Result {
	t.Helper()
	set := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags := config.Register(set)
	require.NoError(t, set.Parse(args))
	if !set.Changed("dns-addr") {
		require.NoError(t, set.Set("dns-addr", ""))
	}
	env = append([]string{"KONSUL_PORT=0", "KONSUL_RAFT_BIND_ADDR=" + testkit.Addr(t)}, env...)
	result, err := config.Load(config.Input{Env: env, Flags: flags})
	require.NoError(t, err)
	return result
}

// launch starts a node that stops with the test. It does not wait for a leader.
func launch(t testing.TB, env []string, args ...string) *testNode {
	t.Helper()
	output := &testkit.Log{}
	s, err := Start(Config{
		Options: options(t, env, args...),
		Logger:  hclog.New(&hclog.LoggerOptions{Name: "konsul", Output: output}),
	})
	require.NoError(t, err)
	t.Cleanup(func() {
		_ = s.Close()
		if t.Failed() {
			t.Logf("log of the node:\n%s", output)
		}
	})
	return &testNode{Server: s, t: t, url: "http://" + s.Addr(), output: output}
}

// start launches a node and waits until it is ready.
func start(t testing.TB, env []string, args ...string) *testNode {
	t.Helper()
	n := launch(t, env, args...)
	require.NoError(t, n.WaitReady(testkit.Context(t)))
	return n
}

func (n *testNode) stop() {
	n.t.Helper()
	require.NoError(n.t, n.Close())
}

// send sends one request and returns the status and the body of the response.
func (n *testNode) send(method, path, body string) (int, string) {
	n.t.Helper()
	req, err := http.NewRequestWithContext(testkit.Context(n.t), method, n.url+path, strings.NewReader(body))
	require.NoError(n.t, err)
	resp, err := http.DefaultClient.Do(req)
	require.NoError(n.t, err)
	defer resp.Body.Close()
	text, err := io.ReadAll(resp.Body)
	require.NoError(n.t, err)
	return resp.StatusCode, string(text)
}

func (n *testNode) put(key, value string) {
	n.t.Helper()
	_, err := n.Client().Put(n.t.Context(), key, []byte(value))
	require.NoError(n.t, err)
}

func (n *testNode) get(key string) string {
	n.t.Helper()
	return n.body("/kv/" + key + "?raw=true")
}

func (n *testNode) body(path string) string {
	n.t.Helper()
	_, body := n.send("GET", path, "")
	return body
}

func (n *testNode) logs(want string) {
	n.t.Helper()
	testkit.Until(n.t, "the log line "+want, func() bool { return strings.Contains(n.output.String(), want) })
}

func (n *testNode) client(token string) *client.Client {
	n.t.Helper()
	c, err := client.New(client.Config{Addresses: []string{n.url}, Token: token, RetryTimeout: testkit.Timeout})
	require.NoError(n.t, err)
	n.t.Cleanup(c.CloseIdleConnections)
	return c
}
