//go:build e2e

// Package examples runs the programs of the module examples against real nodes.
package examples

import (
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

func TestConfigShowsWholeTransactionsThroughTheKillOfTheLeader(t *testing.T) {
	t.Parallel()
	e := newExample(t, "config")
	p := e.start()
	p.await(`database: host "", port ""`)

	const versions = 60
	const format = `database: host "db%d", port "%d"`
	for n := 1; n <= versions; n++ {
		number := strconv.Itoa(n)
		_, err := e.client.Txn().Then(
			client.OpSet("app/db/host", []byte("db"+number)),
			client.OpSet("app/db/port", []byte(number)),
		).Commit(t.Context())
		require.NoError(t, err)
		if n == versions/2 {
			e.leader.Kill9()
		}
	}
	p.await(fmt.Sprintf(format, versions, versions))

	previous := 0
	for _, line := range p.lines("database:")[1:] {
		var host, port int
		_, err := fmt.Sscanf(line, format, &host, &port)
		require.NoError(t, err, line)
		require.Equal(t, host, port, "half a transaction")
		require.Greater(t, host, previous)
		previous = host
	}
}

func TestElectionSurvivesTheKillOfTheLeaderAndFencesAPausedProcess(t *testing.T) {
	t.Parallel()
	e := newExample(t, "election")
	first := e.start()
	first.await("leading with")

	e.leader.Kill9()
	afterKill, err := e.client.Put(t.Context(), "marker", nil)
	require.NoError(t, err)
	first.until("a write after the kill", func() bool { return lastStep(t, first).index > afterKill.ModifyIndex })

	// Destroying the session has the effect of its expiry, without the wait for the TTL.
	second := e.start()
	first.signal(syscall.SIGSTOP)
	lock, err := e.client.Get(t.Context(), "jobs/leader")
	require.NoError(t, err)
	require.NoError(t, e.client.DestroySession(t.Context(), lock.Session))
	second.await("leading with")
	successor := lastStep(t, second)

	before := len(first.lines("not leading"))
	first.signal(syscall.SIGCONT)
	first.until("the end of the first term", func() bool { return len(first.lines("not leading")) > before })
	require.Less(t, lastStep(t, first).index, successor.index, "the former leader wrote after its successor")

	second.stop()
	first.until("a second term", func() bool { return lastStep(t, first).token > successor.token })
}

// step is one write of the election example.
type step struct{ token, index uint64 }

func lastStep(t *testing.T, p *process) (s step) {
	t.Helper()
	lines := p.lines("leading with")
	_, err := fmt.Sscanf(lines[len(lines)-1], "leading with token %d, wrote at index %d", &s.token, &s.index)
	require.NoError(t, err)
	return s
}

func TestServiceIsFoundThroughTheKillOfTheLeader(t *testing.T) {
	t.Parallel()
	e := newExample(t, "service")
	first := e.start()
	first.await("http://")

	e.leader.Kill9()
	second := e.start() // during the election
	first.await("instances: 2")
	second.until("both addresses", func() bool { return len(second.lines("http://")) == 2 })
	defer http.DefaultClient.CloseIdleConnections()
	for _, line := range second.lines("http://") {
		resp, err := http.Get(strings.TrimSpace(line))
		require.NoError(t, err)
		body, err := io.ReadAll(resp.Body)
		resp.Body.Close()
		require.NoError(t, err)
		require.Equal(t, "hello\n", string(body))
	}

	first.stop()
	instances, err := e.client.Service(t.Context(), "hello")
	require.NoError(t, err)
	require.Len(t, instances, 1, "a process that stops must deregister")
	second.await("instances: 1")
}

func TestEmbeddedMembersFormAClusterAndKeepTheirData(t *testing.T) {
	t.Parallel()
	program := build(t, "embedded")
	dir := t.TempDir()
	var join []string
	var commands [][]string
	for _, name := range []string{"a", "b", "c"} {
		port := testkit.Port(t)
		join = append(join, "127.0.0.1:"+port)
		commands = append(commands, []string{program, "-name", name, "-port", port, "-raft", testkit.Addr(t)})
	}
	// The second round has only two members, so the third greeting must come from their disks.
	for _, round := range [][][]string{commands, commands[:2]} {
		var members []*process
		for _, command := range round {
			members = append(members, start(t, dir, nil, append(command, "-join", strings.Join(join, ","))...))
		}
		for _, member := range members {
			member.await("greetings: 3")
		}
		for _, member := range members {
			require.NoError(t, member.Kill())
		}
	}
}

func TestEachExampleFitsOnAScreen(t *testing.T) {
	files, err := filepath.Glob(module + "/*/*.go")
	require.NoError(t, err)
	require.NotEmpty(t, files)
	for _, file := range files {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		require.LessOrEqual(t, strings.Count(string(source), "\n"), 60, file)
	}
}

func TestTheAPIReferenceWorksFromAnotherModule(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	require.NoError(t, os.CopyFS(dir, os.DirFS("testdata")))
	out, err := exec.Command("go", "-C", module, "run", filepath.Join(dir, "reference.go"), dir).CombinedOutput()
	require.NoError(t, err, "%s", out)
	require.Regexp(t, `(?m)^failed to open BadgerDB: Cannot acquire directory lock: .*
key not found
service not found
service expired
{"kv":{"a":"1","c":"3"},"services":{}}
\[a c\]
Corruption detected: .*restore a backup$`, string(out))
}
