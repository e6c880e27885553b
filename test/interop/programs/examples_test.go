package programs

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// interpreters run the programs of docs/examples, by the extension of their files.
var interpreters = map[string]string{".py": "python3", ".mjs": "node"}

// example is the file with the output of a program.
type example string

func startExample(t *testing.T, file, argument string, addresses ...string) example {
	t.Helper()
	env := []string{
		"PATH=" + os.Getenv("PATH"), "PYTHONDONTWRITEBYTECODE=1", "KONSUL_HTTP_ADDR=" + strings.Join(addresses, ","),
	}
	return example(startWith(t, env, interpreters[filepath.Ext(file)], "../../../docs/examples/"+file, argument))
}

// lines returns the complete lines of the output that contain a text.
func (e example) lines(text string) (all []string) {
	b, _ := os.ReadFile(string(e))
	for line := range strings.Lines(string(b)) {
		if line, complete := strings.CutSuffix(line, "\n"); complete && strings.Contains(line, text) {
			all = append(all, line)
		}
	}
	return all
}

// await waits until more than n lines contain a text.
func (e example) await(t *testing.T, text string, n int) {
	t.Helper()
	require.NoError(t, testkit.Poll(2*testkit.Timeout, func() error {
		if len(e.lines(text)) <= n {
			return fmt.Errorf("the output has at most %d lines with %q", n, text)
		}
		return nil
	}))
}

// The programs print the result of every write once and in order, while their node is killed, hangs
// and loses its majority.
func TestExamplesFollowAConfiguration(t *testing.T) {
	c := harness.Start(t, harness.Options{Nodes: 3})
	first := c.Leader()
	second := c.Other(first)
	third := c.Other(first, second)
	var programs []example
	var want []string
	write := func(times int) {
		for range times {
			n := fmt.Sprint(len(want))
			body := fmt.Sprintf(`{"items":{"app/a":%q,"app/b":%[1]q,"other":"x"}}`, n)
			testkit.Eventually(t, "write "+n, func() error {
				a, err := third.Do(testkit.Context(t), http.MethodPost, "/batch/set", []byte(body),
					"Idempotency-Key", n)
				if err != nil {
					return err
				}
				return a.Want(http.StatusOK)
			})
			want = append(want, fmt.Sprintf(`{"app/a":%q,"app/b":%[1]q}`, n))
		}
	}
	printed := func() {
		t.Helper()
		for _, p := range programs {
			p.await(t, `{"app/`, len(want)-1)
			require.Equal(t, want, p.lines(`{"app/`))
		}
	}
	write(1)
	for extension := range interpreters {
		programs = append(programs, startExample(t, "config"+extension, "app/", first.HTTP, second.HTTP, third.HTTP))
	}
	printed()

	write(10)
	first.Kill9()
	write(10)
	printed()
	first.Start()
	first.WaitReady(testkit.Timeout)

	second.Pause()
	write(10)
	printed()

	// The programs now use a node that runs. Its watches stay open without a majority.
	var left []int
	for _, p := range programs {
		left = append(left, len(p.lines("trying the next node")))
	}
	first.Pause()
	for i, p := range programs {
		p.await(t, "trying the next node", left[i])
	}
	first.Resume()
	second.Resume()
	write(1)
	printed()
}

// A stream that breaks between the two keys of a write shows neither of them.
func TestExamplesShowWholeWrites(t *testing.T) {
	n := harness.Start(t, harness.Options{Nodes: 1}).Leader()
	var programs []example
	for extension := range interpreters {
		var wasCut atomic.Bool
		proxy := harness.EventProxy(t, n.HTTP, func(frame string) (string, bool) {
			cuts := strings.Contains(frame, "event: put") && !wasCut.Swap(true)
			return frame, !cuts
		})
		p := startExample(t, "config"+extension, "app/", proxy)
		p.await(t, "{}", 0)
		programs = append(programs, p)
	}
	_, err := n.Do(testkit.Context(t), http.MethodPost, "/batch/set", []byte(`{"items":{"app/a":"1","app/b":"1"}}`))
	require.NoError(t, err)
	_, err = n.Do(testkit.Context(t), http.MethodDelete, "/kv?prefix=app/", nil)
	require.NoError(t, err)
	for _, p := range programs {
		p.await(t, "{}", 1)
		require.Equal(t, []string{`{"app/a":"1","app/b":"1"}`}, p.lines(`{"app/`))
	}
}

// link connects a program to the nodes, until it is cut. Requests hang from then on.
type link struct {
	addresses []string
	cut       atomic.Bool
	renewed   atomic.Int64 // when the last request for a session passed, in Unix milliseconds
}

func newLink(t *testing.T, nodes ...*harness.Node) *link {
	t.Helper()
	l := new(link)
	for _, n := range nodes {
		proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: n.HTTP})
		proxy.ErrorLog = hclog.NewNullLogger().StandardLogger(nil) // nodes are killed
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if l.cut.Load() {
				<-t.Context().Done()
				return
			}
			if strings.HasPrefix(r.URL.Path, "/sessions") {
				l.renewed.Store(time.Now().UnixMilli())
			}
			proxy.ServeHTTP(w, r)
		}))
		t.Cleanup(server.Close)
		l.addresses = append(l.addresses, server.URL)
	}
	return l
}

// step is one line of the work of a leader.
type step struct {
	at    time.Time
	token uint64
}

func (e example) steps(t *testing.T) (all []step) {
	t.Helper()
	for _, line := range e.lines("working") {
		var seconds float64
		var token uint64
		_, err := fmt.Sscanf(line, "%f working with token %d", &seconds, &token)
		require.NoError(t, err, line)
		all = append(all, step{time.UnixMilli(int64(seconds * 1000)), token})
	}
	return all
}

// A leader goes on working after the kill of Raft's leader. When its requests hang, it stops before
// its session can have expired, and a program in the other language takes over.
func TestExamplesElectOneLeader(t *testing.T) {
	const ttl = 10 * time.Second // of the examples
	c := harness.Start(t, harness.Options{Nodes: 3})
	victim := c.Leader()
	second := c.Other(victim)
	third := c.Other(victim, second)
	type election struct {
		key, other        string
		link              *link
		leader, successor example
	}
	var all []*election
	for one, other := range map[string]string{".py": ".mjs", ".mjs": ".py"} {
		e := &election{key: "jobs/first" + one, other: other, link: newLink(t, victim, second, third)}
		e.leader = startExample(t, "leader"+one, e.key, e.link.addresses...)
		e.leader.await(t, "working", 0)
		all = append(all, e)
	}

	victim.Kill9()
	killed := time.Now()
	for _, e := range all {
		testkit.Eventually(t, "work with a renewed session", func() error {
			if steps := e.leader.steps(t); steps[len(steps)-1].at.Sub(killed) < ttl {
				return errors.New("the last step may rely on a renewal before the kill")
			}
			return nil
		})
	}
	for _, e := range all {
		e.link.cut.Store(true)
		e.successor = startExample(t, "leader"+e.other, e.key, victim.HTTP, second.HTTP, third.HTTP)
	}
	for _, e := range all {
		e.successor.await(t, "working", 0)
		steps := e.leader.steps(t)
		last, next := steps[len(steps)-1], e.successor.steps(t)[0]
		renewed := time.UnixMilli(e.link.renewed.Load())
		t.Logf("%s: after the last renewal, the leader worked for %s, and its successor began after %s",
			e.key, last.at.Sub(renewed), next.at.Sub(renewed))
		require.Less(t, last.at.Sub(renewed), ttl, e.key)
		require.True(t, next.at.After(last.at), e.key)
		require.Greater(t, next.token, last.token, e.key)
	}
}

// A leader notices the end of its session only at its next renewal, and takes two steps between
// renewals. The guard refuses them.
func TestExamplesGuardTheirWrites(t *testing.T) {
	node := harness.Start(t, harness.Options{}).Leader()
	c, err := client.New(client.Config{Addresses: []string{node.HTTP}})
	require.NoError(t, err)
	t.Cleanup(c.CloseIdleConnections)
	ctx := testkit.Context(t)
	for extension := range interpreters {
		key := "jobs/guarded" + extension
		startExample(t, "leader"+extension, key, node.HTTP).await(t, "working", 0)
		lock, err := c.Get(ctx, key)
		require.NoError(t, err)
		_, err = c.Get(ctx, key, client.Wait(lock.ModifyIndex, 0)) // returns at a renewal
		require.NoError(t, err)
		require.NoError(t, c.DestroySession(ctx, lock.Session))
		lost, err := c.Get(ctx, key)
		require.NoError(t, err)
		last, err := c.Get(ctx, key+"/step", client.Wait(lost.ModifyIndex, 2*time.Second))
		require.NoError(t, err)
		require.Less(t, last.ModifyIndex, lost.ModifyIndex, "the former leader of %s has written", key)
	}
}
