//go:build e2e

package cluster

import (
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// A program holds a lock and a watch through three lifetimes of its token, a rotation of the
// issuer's keys, and the kill of the leader. A second one waits for the lock through a host agent.
func TestALockAndAWatchOutliveTheirTokens(t *testing.T) {
	harness.Parallel(t)
	const lifetime = 2 * time.Second
	ctx, cancel := context.WithTimeout(t.Context(), 4*testkit.Timeout)
	defer cancel()
	c, management := guarded(t, harness.NewSecret())
	dir := t.TempDir()
	write := func(name, secret string) string {
		path := filepath.Join(dir, name)
		require.NoError(t, os.WriteFile(path, []byte(secret), 0o600))
		return path
	}
	connect := func(addresses string, cfg client.Config) *client.Client {
		cfg.Addresses = strings.Split(addresses, ",")
		cfg.AutoIdempotency = true
		cfg.RetryTimeout = testkit.Timeout
		made, err := client.New(cfg)
		require.NoError(t, err)
		t.Cleanup(made.CloseIdleConnections)
		return made
	}
	host := c.StartHostAgent("app", "--token-file", write("token", management))
	admin := connect(c.Addresses(), client.Config{Token: management})
	issuer := logintest.Start(t)
	rule := apitest.LoginRule(issuer, "app")
	rule.Lifetime = wire.Duration(lifetime)
	_, err := admin.ACL().SetPolicy(ctx, "app", "", client.Rules{
		Keys:     map[string]client.Level{"app/": client.LevelWrite},
		Sessions: client.LevelWrite,
	})
	require.NoError(t, err)
	_, err = admin.ACL().SetLoginRule(ctx, "pods", rule)
	require.NoError(t, err)

	login := client.Config{LoginRule: "pods", JWTFile: write("jwt", issuer.JWT("shop", nil))}
	program := connect(c.Leader().HTTP+","+c.Addresses(), login)
	lock, err := program.Lock(ctx, "app/leader", client.LockOptions{TTL: time.Minute})
	require.NoError(t, err)
	second := connect(host.HTTP, login)
	successor := make(chan error, 1)
	go func() {
		next, err := second.Lock(ctx, "app/leader", client.LockOptions{TTL: time.Minute})
		if err == nil {
			err = next.Unlock(ctx)
		}
		successor <- err
	}()
	events := make(chan string, 1<<16)
	go func() {
		for change, err := range program.Watch(ctx, client.WatchOptions{Key: "app/count", From: lock.Index}) {
			if err != nil {
				events <- err.Error()
				return
			}
			events <- string(change.Events[0].Entry.Value) + " by " + change.Events[0].Author
		}
	}()

	count := 0
	countForALifetime := func() {
		for begin := time.Now(); time.Since(begin) < lifetime+lifetime/10; count++ {
			_, err := program.Add(ctx, "app/count", 1)
			require.NoError(t, err)
			time.Sleep(10 * time.Millisecond)
		}
		require.NoError(t, program.RenewSession(ctx, lock.Session))
	}
	countForALifetime()
	issuer.Rotate()
	write("jwt", issuer.JWT("shop", nil))
	countForALifetime()
	c.Leader().Kill9()
	countForALifetime()
	countForALifetime() // the election may have taken all of the previous one

	result, err := program.Txn().If(lock.Guard()).Then(client.OpSet("app/count", []byte("end"))).Commit(ctx)
	require.NoError(t, err)
	require.True(t, result.Succeeded)
	for i := range count {
		require.Equal(t, strconv.Itoa(i+1)+" by pods/shop", <-events)
	}
	require.Equal(t, "end by pods/shop", <-events)
	require.Empty(t, successor)
	require.NoError(t, lock.Unlock(ctx))
	require.NoError(t, <-successor)
}
