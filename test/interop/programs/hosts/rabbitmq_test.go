package hosts

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// With these defaults every broker registers the same id, without an address, at localhost:8500.
// It takes the names of its peers from the names of their nodes in the registry.
//
// The second line repeats a default. Without any setting of cluster_formation.consul, the plugin
// registers the broker but never asks for its peers.
const rabbitConfig = `
cluster_formation.peer_discovery_backend = consul
cluster_formation.consul.host = localhost
`

// rabbitTTL is the default TTL of a broker's check.
const rabbitTTL = 30 * time.Second

// Two brokers start at the same time and form one cluster. The leader of the servers is killed, and
// a third broker joins. No broker ever leaves the passing instances.
func TestRabbitMQFormsOneCluster(t *testing.T) {
	f := startFleet(t, "/etc/rabbitmq", "/var/lib/rabbitmq", "/var/log/rabbitmq")
	leader := f.servers.Leader()
	witness := f.servers.Other(leader)
	first, late := f.hosts[:2], f.hosts[2]

	for _, h := range first {
		startBroker(h)
	}
	for _, h := range first {
		await(t, "the broker of "+h.name, func() error { return brokerStarted(h) })
	}
	requireOneCluster(t, first)
	await(t, "two passing brokers", func() error { return brokersPass(t, witness, first) })

	leader.Kill9()
	f.servers.Leader() // waits for the election
	startBroker(late)
	await(t, "the broker of "+late.name, func() error {
		require.NoError(t, brokersPass(t, witness, first))
		return brokerStarted(late)
	})
	await(t, "three passing brokers", func() error { return brokersPass(t, witness, f.hosts) })
	testkit.Consistently(t, rabbitTTL+5*time.Second, func() error { return brokersPass(t, witness, f.hosts) })
	requireOneCluster(t, f.hosts)
}

func startBroker(h *host) {
	h.t.Helper()
	h.write("rabbitmq", "/etc/rabbitmq/rabbitmq.conf", rabbitConfig)
	h.write("rabbitmq", "/etc/rabbitmq/enabled_plugins", "[rabbitmq_peer_discovery_consul].\n")
	h.write("rabbitmq", "/var/lib/rabbitmq/.erlang.cookie", "shared")
	h.start("rabbitmq", as("rabbitmq", "env", "RABBITMQ_LOGS=-", "/usr/lib/rabbitmq/bin/rabbitmq-server")...)
}

// brokerStarted reads the log, because rabbitmqctl takes seconds of CPU time.
func brokerStarted(h *host) error {
	switch log := h.log("rabbitmq"); {
	case strings.Contains(log, "Server startup complete"):
		return nil
	case strings.Contains(log, "BOOT FAILED"):
		return testkit.Permanent(errors.New("the broker has failed"))
	}
	return errors.New("the broker is starting")
}

// requireOneCluster asks the last broker for the running members of its cluster.
func requireOneCluster(t *testing.T, hosts []*host) {
	t.Helper()
	out, err := hosts[len(hosts)-1].run(as("rabbitmq", "/usr/lib/rabbitmq/bin/rabbitmqctl", "cluster_status",
		"--formatter", "json")...)
	require.NoError(t, err)
	var status struct {
		Running []string `json:"running_nodes"`
	}
	require.NoError(t, json.Unmarshal([]byte(out), &status), out)
	var want []string
	for _, h := range hosts {
		want = append(want, "rabbit@"+h.name)
	}
	require.ElementsMatch(t, want, status.Running)
}

// brokersPass returns an error unless a server lists a passing broker on each of the hosts.
func brokersPass(t *testing.T, server *harness.Node, hosts []*host) error {
	t.Helper()
	a, err := server.Get(testkit.Context(t), "/v1/health/service/rabbitmq?passing&stale")
	if err != nil {
		return err
	}
	type entry struct {
		Node struct{ Node, Address string }
	}
	var entries []entry
	if err := errors.Join(a.Want(http.StatusOK), a.JSON(&entries)); err != nil {
		return err
	}
	for _, h := range hosts {
		if !slices.ContainsFunc(entries, func(e entry) bool {
			return e.Node.Node == h.name && e.Node.Address == h.ip
		}) {
			return fmt.Errorf("%s is not among the passing brokers %v", h.name, entries)
		}
	}
	return nil
}
