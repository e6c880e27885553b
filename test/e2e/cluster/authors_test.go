//go:build e2e

package cluster

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// Each kind of write records its token and its time, and a restart, a snapshot and a restore keep
// both.
func TestTimesAndAuthorsSurviveARestartAndARestore(t *testing.T) {
	harness.Parallel(t)
	secret := harness.NewSecret()
	c, management := guarded(t, secret, "KONSUL_RAFT_TRAILING_LOGS", "1")
	follower := c.Other(c.Leader())
	tokenFile := filepath.Join(t.TempDir(), "token")
	require.NoError(t, os.WriteFile(tokenFile, []byte(management), 0o600))
	host := c.StartHostAgent("app", "--token-file", tokenFile)
	token := manage(t, follower.Client, "POST", "tokens", map[string]any{
		"id":       "deploy",
		"policies": []string{"management"},
	})
	send := func(n *harness.Node, method, target, body string, header ...string) *harness.Response {
		t.Helper()
		res, err := n.As(token.Secret).Do(testkit.Context(t), method, target, []byte(body), header...)
		require.NoError(t, err)
		require.NoError(t, res.Want(200), target)
		require.NotContains(t, string(res.Body), token.Secret)
		return res
	}
	session, err := follower.CreateSession(testkit.Context(t), time.Hour, 0)
	require.NoError(t, err)

	began := time.Now().Truncate(time.Microsecond)
	send(follower, "PUT", "/kv/native", "v")
	send(follower, "PUT", "/v1/kv/consul", "v")
	send(follower, "PUT", "/kv/lock?acquire="+session, "v")
	send(follower, "POST", "/add?key=counter&delta=1", "")
	send(follower, "POST", "/import", `{"kv":{"imported":"v","gone":"v"}}`)
	send(host, "PUT", "/kv/host-native", "v")
	send(host, "PUT", "/v1/kv/host-consul", "v")
	for range 2 { // the repeat gets the stored result
		res := send(follower, "POST", "/txn", `{"then":[{"op":"get","key":"gone"},{"op":"delete","key":"gone"}]}`,
			"Idempotency-Key", "once")
		require.Regexp(t, `"time":"[^"]+","author":"deploy"`, string(res.Body))
	}
	entries := func(n *harness.Node) []client.Entry {
		t.Helper()
		var page struct{ Entries []client.Entry }
		require.NoError(t, send(n, "GET", "/kv?values", "").JSON(&page))
		return page.Entries
	}
	want := entries(host)
	require.Len(t, want, 7)
	for _, e := range want {
		require.Equal(t, "deploy", e.Author, e.Key)
		require.WithinRange(t, e.Time, began, time.Now(), e.Key)
		past := send(host, "GET", fmt.Sprintf("/kv/%s?at=%s", e.Key, client.Point{Time: e.Time}), "")
		require.GreaterOrEqual(t, past.Index(), e.ModifyIndex)
	}
	changes := send(follower, "GET", "/changes?key=gone", "").Body
	require.Contains(t, string(changes), `"author":"deploy","kind":"deleted"`)

	follower.Restart()
	follower.WaitReady(testkit.Timeout)
	require.Equal(t, want, entries(follower))
	require.JSONEq(t, string(changes), string(send(follower, "GET", "/changes?key=gone", "").Body))
	// After the restart, these events come from the engine and not from memory.
	events := send(follower, "GET", fmt.Sprintf("/watch?key=gone&wait=0s&from=%s", client.Point{Time: began}), "")
	require.Regexp(t, `event: delete\ndata: .*"time":"[^"]+","author":"deploy"`, string(events.Body))

	for _, n := range []*harness.Node{follower, host} {
		index := send(n, "POST", "/apply?prefix=p/", `{"items":{"p/k":"v"}}`).Index()
		require.Contains(t, string(send(n, "GET", fmt.Sprint("/diff?from=", index-1), "").Body), `"author":"deploy"`)
		send(n, "POST", fmt.Sprint("/undo?index=", index), "")
		var log client.Log
		require.NoError(t, send(n, "GET", "/changes?prefix=p/", "").JSON(&log))
		require.Equal(t, "deleted by deploy", log.Changes[0].Kind+" by "+log.Changes[0].Author)
	}

	snapshotNow(t, c.Leader())
	late := c.AddNode()
	late.SetSecrets(secret)
	late.Start()
	late.WaitReady(testkit.Timeout)
	late.Token = management
	require.Equal(t, want, entries(late))
	require.NotZero(t, snapshots(t, late))

	backup := send(follower, "GET", "/snapshot", "").Body
	send(follower, "DELETE", "/kv?all=true", "")
	send(follower, "PUT", "/snapshot", string(backup))
	for _, n := range c.Nodes {
		require.Equal(t, want, entries(n), n.Name)
		require.Equal(t, 410,
			statusOf(t, n.Client, "GET", fmt.Sprintf("/kv?at=%s", client.Point{Time: want[0].Time}), ""))
	}
}
