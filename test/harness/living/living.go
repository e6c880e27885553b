// Package living runs the programs that a restore must not disturb: the Go client, `konsul lock`,
// a host agent, and a client of Consul's API. Each keeps an instance or a lock alive.
//
// This package is not meant for other modules: its API may change in any release.
package living

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// TTL is that of the programs' instances and sessions, and of a host's lease. A backup must be
// older to show that a restore shifts its deadlines.
const TTL = 12 * time.Second

// Programs are the running programs.
type Programs struct {
	t            *testing.T
	binary, dir  string
	servers      string
	client       *client.Client
	lock         *client.Lock
	registration *client.Registration
	processes    []*harness.Process
	ctx          context.Context
	cancel       context.CancelFunc
	renewals     sync.WaitGroup
	// before is the result of records at the start.
	before []string
}

// Start starts the programs, and waits until the servers have their instances and locks. binary is
// the path of konsul. The token may be empty.
func Start(t *testing.T, binary string, servers []string, token string) *Programs {
	t.Helper()
	c, err := client.New(client.Config{Addresses: servers, Token: token})
	require.NoError(t, err)
	p := &Programs{t: t, binary: binary, dir: t.TempDir(), servers: strings.Join(servers, ","), client: c}
	p.ctx, p.cancel = context.WithCancel(t.Context())
	t.Cleanup(p.Stop)

	p.registration, err = c.KeepAlive(p.ctx,
		client.Service{Name: "living", ID: "go", Address: "127.0.0.1", Port: 80, TTL: TTL}, client.KeepAliveOptions{})
	require.NoError(t, err)
	p.lock, err = c.Lock(testkit.Context(t), "living/go", client.LockOptions{TTL: TTL})
	require.NoError(t, err)
	p.run([]string{"KONSUL_HTTP_ADDR=" + p.servers, "KONSUL_TOKEN=" + token}, "lock", "--ttl", TTL.String(),
		"living/command", "--", "sleep", "600")
	p.startConsulClient(p.startAgent(token))
	testkit.Eventually(t, "the instances and locks of the programs", func() (err error) {
		p.before, err = p.records()
		return err
	})
	return p
}

// run starts a command of konsul.
func (p *Programs) run(env []string, args ...string) {
	p.t.Helper()
	log := filepath.Join(p.dir, args[0]+".log")
	process, err := harness.StartProcess(append([]string{p.binary}, args...),
		append(env, "PATH="+os.Getenv("PATH")), p.dir, log)
	require.NoError(p.t, err)
	p.processes = append(p.processes, process)
	p.t.Cleanup(func() {
		if text, _ := os.ReadFile(log); p.t.Failed() {
			p.t.Logf("konsul %s:\n%s", args[0], text)
		}
	})
}

// startAgent starts a host agent with one instance, and returns a client of the agent.
func (p *Programs) startAgent(token string) *harness.Client {
	p.t.Helper()
	addr := testkit.Addr(p.t)
	args := []string{
		"host-agent", "--servers", p.servers, "--node-name", "living", "--advertise-addr", "192.0.2.1", "--http-addr",
		addr, "--dns-addr", "",
	}
	if token != "" {
		require.NoError(p.t, os.WriteFile(filepath.Join(p.dir, "token"), []byte(token), 0o600))
		args = append(args, "--token-file", "token")
	}
	p.run(nil, args...)
	agent := harness.NewClient(addr).As(token)
	p.t.Cleanup(agent.CloseIdle)
	testkit.Eventually(p.t, "a registration with the host agent", func() error {
		response, err := agent.Do(p.ctx, http.MethodPut, "/v1/agent/service/register",
			[]byte(`{"Name":"living","Port":80}`))
		if err != nil {
			return err
		}
		return response.Want(http.StatusOK)
	})
	return agent
}

// startConsulClient holds a lock through the agent. Its session also depends on the host's lease.
func (p *Programs) startConsulClient(agent *harness.Client) {
	p.t.Helper()
	consul := agent.Consul()
	var session struct{ ID string }
	testkit.Eventually(p.t, "a session", func() error {
		response, err := agent.SendJSON(p.ctx, http.MethodPut, "/v1/session/create",
			map[string]string{"TTL": TTL.String()})
		if err != nil {
			return err
		}
		return cmp.Or(response.Want(http.StatusOK), response.JSON(&session))
	})
	testkit.Eventually(p.t, "a lock", func() error {
		_, err := consul.Acquire(p.ctx, "living/consul", session.ID, nil)
		return err
	})
	p.renewals.Go(func() {
		for p.ctx.Err() == nil {
			_ = consul.RenewSession(p.ctx, session.ID) // Check finds a lost session
			harness.Hold(p.ctx, time.Second)
		}
	})
}

// records describes the locks and instances, with indexes that change if one is lost and returns.
// It fails if one is missing.
func (p *Programs) records() ([]string, error) {
	var records []string
	for _, key := range []string{"living/go", "living/command", "living/consul"} {
		entry, err := p.client.Get(p.ctx, key)
		if err != nil {
			return nil, err
		}
		if entry.Session == "" {
			return nil, fmt.Errorf("%s has no holder", key)
		}
		records = append(records, fmt.Sprint(key, " is held by ", entry.Session, " since ", entry.LockIndex))
	}
	instances, err := p.client.Service(p.ctx, "living", client.Healthy())
	if err != nil {
		return nil, err
	}
	if len(instances) != 2 {
		return nil, fmt.Errorf("%d of 2 instances are passing", len(instances))
	}
	for _, in := range instances {
		records = append(records, fmt.Sprint(in.ID, " is registered since ", in.CreateIndex))
	}
	return records, nil
}

// Check fails the test if a program has lost its instance or its lock since the start. It first
// waits for the expiry of a new key, so that everything that was due before has ended.
func (p *Programs) Check() {
	p.t.Helper()
	testkit.Eventually(p.t, "a write", func() error {
		_, err := p.client.Put(p.ctx, "living/marker", nil, client.TTL(2*time.Second))
		return err
	})
	testkit.Until(p.t, "a key to expire", func() bool {
		_, err := p.client.Get(p.ctx, "living/marker")
		return errors.Is(err, client.ErrNotFound)
	})
	after, err := p.records()
	require.NoError(p.t, err)
	assert.Equal(p.t, p.before, after)
	guarded, err := p.client.Txn().If(p.lock.Guard()).Commit(p.ctx)
	require.NoError(p.t, err)
	assert.True(p.t, guarded.Succeeded, "the guard of a held lock fails")
	assert.NoError(p.t, p.lock.Err())
	for _, process := range p.processes {
		assert.True(p.t, process.Running(), "a program has ended")
	}
}

// Stop ends the programs. It may be called again.
func (p *Programs) Stop() {
	p.cancel()
	p.renewals.Wait()
	ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
	defer cancel()
	if p.lock != nil {
		_ = p.lock.Unlock(ctx)
	}
	if p.registration != nil {
		_ = p.registration.Close(ctx)
	}
	for _, process := range p.processes {
		_ = process.Terminate(testkit.Timeout)
	}
	p.processes = nil
	p.client.CloseIdleConnections()
}
