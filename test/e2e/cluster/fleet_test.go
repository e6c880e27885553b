//go:build e2e

package cluster

import (
	"fmt"
	"io"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/security/login/logintest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

const (
	// fleetSize is all the room for logins that the first token leaves. The sound client is the
	// 5,000th program.
	fleetSize = (acl.MaxTokens - 1) / 2
	// fleetApps is all the room for policies that the common one leaves. Each app has a policy and
	// a login rule, which its programs share.
	fleetApps = acl.MaxPolicies - 1
)

// A node with 1 GiB survives a fleet that logs in during five minutes and then watches or waits.
// A sound client's puts stay below a second, also when the common policy changes and then ends all
// requests.
func BenchmarkAFleetLogsInAndWaits(b *testing.B) {
	duration := testkit.Size(30*time.Second, 5*time.Minute)
	c := harness.Start(b, harness.Options{
		Env:    settings("KONSUL_ACL_ENABLED", "true", "KONSUL_TLS_CLUSTER_KEY_FILE", harness.ClusterSecret(b)),
		Prefix: func(int) []string { return []string{"prlimit", fmt.Sprintf("--data=%d", 1<<30)} },
	})
	n, issuer := c.Nodes[0], logintest.New()
	n.Token = manage(b, n.Client, "POST", "bootstrap", map[string]any{}).Secret
	setCommonPolicy(b, n, wire.Rules{Keys: map[string]wire.Level{"common/": "read"}})
	for app := range fleetApps {
		name, rule := fmt.Sprint("app", app), issuer.Rule()
		own := &wire.Rules{Keys: map[string]wire.Level{name + "/": "write"}}
		manage(b, n.Client, "PUT", "policies/"+name, wire.PolicyRequest{Rules: own})
		manage(b, n.Client, "PUT", "login-rules/"+name, wire.LoginRule{
			Issuer: rule.Issuer, Keys: rule.Keys, Audience: rule.Audience, Claims: rule.Claims,
			Policies: []string{"common", name},
		})
	}
	index := mustPut(b, n, "common/color", "blue")
	sound := c.StartClients("sound", 1, 100, 50*time.Millisecond)
	awaitWaiting := func(want float64) {
		testkit.Until(b, fmt.Sprint(want, " waiting requests"), func() bool {
			return n.MustMetric("konsul_http_waiting") == want
		})
	}

	var logins errgroup.Group
	var readers sync.WaitGroup
	b.Cleanup(readers.Wait)
	logins.SetLimit(16)
	begin, cpu := time.Now(), n.CPU()
	for i := range fleetSize {
		time.Sleep(time.Until(begin.Add(duration * time.Duration(i) / fleetSize)))
		logins.Go(func() error {
			conn, err := startProgram(b, n, issuer, i, index)
			if err != nil {
				return fmt.Errorf("program %d: %w", i, err)
			}
			readers.Go(func() { _, _ = io.Copy(io.Discard, conn) })
			return nil
		})
	}
	require.NoError(b, logins.Wait())
	awaitWaiting(fleetSize)
	took, cpu := time.Since(begin), n.CPU()-cpu

	setCommonPolicy(b, n, wire.Rules{Keys: map[string]wire.Level{"common/": "read", "more/": "read"}})
	sound.Run(b, 3*time.Second)
	awaitWaiting(fleetSize)
	revoked := time.Now()
	setCommonPolicy(b, n, wire.Rules{})
	awaitWaiting(0)
	ended := time.Since(revoked)
	sound.Stop()

	puts, peak := sound.Percentile(0.99, new(harness.Elections)), n.StatusBytes("VmHWM")
	b.Logf("%d programs in %v with %v of CPU time; peak memory %d MiB; their requests ended in %v; "+
		"the sound client's longest of %d requests took %v",
		fleetSize, took, cpu, peak>>20, ended, puts.N, puts.Longest)
	require.Empty(b, sound.Errors)
	c.Verify(b, sound.Ledger)
	testkit.AtMost(b, "time for all logins", took, duration+10*time.Second)
	testkit.AtMost(b, "longest request of the sound client", puts.Longest, time.Second)
	testkit.AtMost(b, "peak bytes of memory", peak, 768<<20)
}

// setCommonPolicy adds 1,000 rules for services to rules, and sets them as the policy "common".
func setCommonPolicy(t testing.TB, n *harness.Node, rules wire.Rules) {
	t.Helper()
	rules.Services = map[string]wire.Level{}
	for i := range 1000 {
		rules.Services[fmt.Sprint("service-", i)] = "read"
	}
	manage(t, n.Client, "PUT", "policies/common", wire.PolicyRequest{Rules: &rules})
}

// startProgram logs in, and sends a watch or a blocking read on a connection of its own.
func startProgram(t testing.TB, n *harness.Node, issuer *logintest.Issuer, i int, index uint64) (net.Conn, error) {
	t.Helper()
	login := wire.LoginRequest{Rule: fmt.Sprint("app", i%fleetApps), JWT: issuer.JWT(fmt.Sprint("pod-", i), nil)}
	response, err := n.As("").Post(t.Context(), "/acl/login", login)
	if err != nil {
		return nil, err
	}
	if response.Status/100 != 2 {
		return nil, response.Err()
	}
	var token issued
	if err := response.JSON(&token); err != nil {
		return nil, err
	}
	conn, err := net.Dial("tcp", n.HTTP)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { _ = conn.Close() })
	target := "/watch?prefix=common/"
	if i%2 == 0 {
		target = fmt.Sprintf("/kv/common/color?index=%d&wait=10m", index)
	}
	lines := []string{"GET " + target + " HTTP/1.1", "Host: " + n.HTTP, "X-Konsul-Token: " + token.Secret, "\r\n"}
	_, err = io.WriteString(conn, strings.Join(lines, "\r\n"))
	return conn, err
}
