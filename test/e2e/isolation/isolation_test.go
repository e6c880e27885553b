//go:build e2e

// Package isolation tests that one service, host or anonymous client cannot harm the others.
// test/DESIGN.md describes the test.
package isolation

import (
	"os"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestMain(m *testing.M) { harness.Main(m) }

// neighbour is a hostile user of a cluster.
type neighbour struct {
	name     string
	rules    string            // of its token; "" = it has none
	settings map[string]string // of the server
	// release makes it a faulty release of the service on the server, with that service's token.
	// Its pods run on many hosts, so it attacks no host agent.
	release bool
	attacks []attack
}

// attack tries to use up one resource.
type attack struct {
	name  string
	start func(*attacker)
	// reached returns nil once the attack has reached its limit. Without this proof, an attack that
	// is malformed or too small would pass.
	reached func(*attacker) error
}

const (
	serviceRules = `{"services":{"evil":"write"},"keys":{"evil/":"write"},"sessions":"write"}`
	fleetRules   = `{"hosts":{"":"write"}}`

	// pods is the size of a release.
	pods = 30

	noWait   = `^429 .*too many watches`
	noMemory = `^429 .*too many large requests`
)

// Some floods only wait in a queue, and are never refused. Their proof is a number of responses.
var neighbours = []neighbour{
	{name: "no token", attacks: []attack{
		{"waits from many addresses", fromAddresses(200, deniedQueries), both(saw(noWait), saw(displaced))},
		{"waits from the service's address", deniedQueries, saw(noWait)},
		{"silent connections from many addresses", fromAddresses(200, silentConnections), saw(displaced)},
		{"silent connections from one address", fromAddresses(1, silentConnections), saw(displaced)},
		{"unfinished large headers", fromAddresses(1, unfinishedHeaders), saw(displaced + `|^400`)},
		{"invented tokens", fromAddresses(1, inventedTokens), sawTimes(1000, `^(401|403|429)`)},
		{"DNS queries that hang", hangingDNSQueries, dnsSlotsAreTaken},
		{"DNS connections", fromAddresses(20, silentDNSConnections), saw(displaced)},
	}},
	{
		name:     "no token and a rate limit",
		settings: map[string]string{"KONSUL_HTTP_CLIENT_RATE": "200"},
		attacks: []attack{
			{"polls", polls, saw(`^429 .*client_rate`)},
		},
	},
	{name: "a service's token", rules: serviceRules, attacks: []attack{
		{"watches", watches, saw(noWait)},
		{"lock waiters", fromAddresses(1, lockWaiters), saw(noWait)},
		{"large filters", largeFilters, saw(noMemory)},
		{"unread responses", unreadResponses, buffersAreFull},
		{"slow bodies", slowBodies, bodiesAreLimited},
		{"large writes", largeWrites, writesAreLimited},
		{"instances", fillWithInstances, saw(`^409`)},
	}},
	{name: "a faulty release", release: true, attacks: []attack{
		{"watches", fromAddresses(pods, watches), saw(noWait)},
		{"blocking queries", fromAddresses(pods, blockingQueries), saw(noWait)},
		{"lock waiters", fromAddresses(pods, lockWaiters), saw(noWait)},
		{"unread responses", fromAddresses(pods, unreadResponses), buffersAreFull},
		{"slow bodies", fromAddresses(pods, slowBodies), bodiesAreLimited},
	}},
	{name: "a host's token", rules: fleetRules, attacks: []attack{
		{"waits", deniedQueries, saw(noWait)},
		{"changes of its node", fromAddresses(1, changesOfNode), sawTimes(500, `^(200|429)`)},
		{"takeover of a running host", takeOverRunningHost, saw(`^409`)},
		{"takeover of a failed host", takeOverFailedHost, saw(`^(200|403|409)`)},
		{"hosts", fillWithHosts, saw(`^409 .*registry_full`)},
	}},
	{name: "a target of checks", rules: serviceRules, attacks: []attack{
		{"no response", checksOf("http", hang), checksWait},
		{"endless headers", checksOf("http", endlessHeader), sawTimes(64, hungUp)},
		{"huge certificates", checksOf("https", hugeCertificate), sawTimes(64, hungUp)},
	}},
}

// A well-behaved service is never refused and never leaves discovery, and its failure is noticed in
// time, whatever its neighbour does. Each neighbour attacks a server in one cluster, and a host
// agent in another. Both clusters have one such service on the server and one on the agent.
func TestAServiceBesideHostileNeighbours(t *testing.T) {
	if os.Getenv("KONSUL_TEST_RACE") == "1" {
		t.Skip("the race detector needs more than the server's 1 GiB")
	}
	for _, n := range neighbours {
		t.Run(n.name, func(t *testing.T) {
			harness.Parallel(t)
			t.Run("server", func(t *testing.T) { n.run(t, "server") })
			if !n.release {
				t.Run("agent", func(t *testing.T) { n.run(t, "agent") })
			}
		})
	}
}

// run starts a cluster, and runs the attacks on one of its processes in turn.
func (n neighbour) run(t *testing.T, target string) {
	t.Helper()
	c := startCluster(t, target, n.settings)
	services := []*service{startService(t, c, "direct", c.server), startService(t, c, "hosted", c.agent)}
	if n.rules == fleetRules {
		c.addFailedHost(t, services[1])
	}
	token := ""
	if n.rules != "" {
		token = c.token(t, "evil", n.rules)
	}
	if n.release {
		token = services[0].api.Token
	}
	// The short form outlasts the interval of a check, and the long form the lease of a host.
	duration := testkit.Size(1200*time.Millisecond, 15*time.Second)

	for _, attack := range n.attacks {
		t.Run(attack.name, func(t *testing.T) {
			a := newAttacker(t, c, target, token)
			attack.start(a)
			if err := testkit.Poll(testkit.Timeout, func() error { return attack.reached(a) }); err != nil {
				t.Errorf("the attack has not reached its limit: %v", err)
			}
			work(t, services, duration)
		})
		c.requireRunning(t)
	}
	work(t, services, 0)
}
