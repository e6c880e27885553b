//go:build e2e

package isolation

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"regexp"
	"sync"
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// The outcomes that an attacker records besides responses, which are "STATUS BODY".
const (
	displaced  = "disconnected before any timeout"
	timedOut   = "disconnected later"
	dnsRefused = "a DNS query failed before any timeout"
	dnsQueued  = "a DNS query waited until the agent's timeout"
	checked    = "a check has connected"
	hungUp     = "a check has hung up"
)

// These are somewhat below the timeouts of Konsul, so an earlier failure is due to a limit.
const (
	headerTimeout = 8 * time.Second
	dnsTimeout    = 1500 * time.Millisecond
)

// forwardTimeout is the time that an agent gives a DNS query. The recursor's timeout is a second
// shorter, so only a query that has waited in the agent's queue takes this long.
const forwardTimeout = 3 * time.Second

// The memory for the bodies and responses of all requests, in bytes.
const (
	serverMemory = 64 << 20
	agentMemory  = 16 << 20
)

// attacker runs one attack until its test ends, and counts the outcomes.
type attacker struct {
	t       *testing.T
	cluster *cluster
	target  process
	api     *harness.Client // of the target, with the neighbour's token
	// addresses is how many addresses the clients have; 0 = that of the services.
	addresses int
	running   sync.WaitGroup

	mu       sync.Mutex
	outcomes map[string]int
}

func newAttacker(t *testing.T, c *cluster, target, token string) *attacker {
	t.Helper()
	a := &attacker{t: t, cluster: c, target: c.server, outcomes: map[string]int{}}
	if target == "agent" {
		a.target = c.agent
	}
	a.api = a.target.As(token).WithoutReuse()
	t.Cleanup(func() {
		a.running.Wait()
		for outcome, n := range a.outcomes {
			t.Logf("%d times: %s", n, outcome)
		}
	})
	return a
}

func (a *attacker) record(outcome string) {
	if a.t.Context().Err() != nil {
		return // the attacker has closed its connections
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.outcomes[outcome]++
}

func (a *attacker) recordResponse(status int, body []byte) {
	if status == http.StatusOK {
		body = nil
	}
	a.record(fmt.Sprintf("%d %.400q", status, body))
}

// saw proves an attack by an outcome that matches a regular expression.
func saw(pattern string) func(*attacker) error { return sawTimes(1, pattern) }

func sawTimes(want int, pattern string) func(*attacker) error {
	expression := regexp.MustCompile(pattern)
	return func(a *attacker) error {
		a.mu.Lock()
		defer a.mu.Unlock()
		got := 0
		for outcome, n := range a.outcomes {
			if expression.MatchString(outcome) {
				got += n
			}
		}
		if got < want {
			return fmt.Errorf("%d outcomes match %q, want %d", got, pattern, want)
		}
		return nil
	}
}

func both(first, second func(*attacker) error) func(*attacker) error {
	return func(a *attacker) error { return errors.Join(first(a), second(a)) }
}

// dnsSlotsAreTaken proves an attack with DNS queries that hang. A server refuses the queries beyond
// its limit, whereas an agent queues them.
func dnsSlotsAreTaken(a *attacker) error {
	if a.target == a.cluster.agent {
		return saw(dnsQueued)(a)
	}
	return saw(dnsRefused)(a)
}

// bodiesAreLimited proves an attack with large bodies. Those beyond the attacker's share wait, and
// are refused only after a long time.
func bodiesAreLimited(a *attacker) error {
	if a.target == a.cluster.agent {
		agent := a.cluster.agent.As(a.cluster.admin.Token)
		return a.requestsUseNearly(agentMemory, agent, "/v1/agent/metrics?format=prometheus")
	}
	return buffersAreFull(a)
}

// writesAreLimited proves an attack with large writes. A server refuses the writes that its queue
// cannot hold. An agent has memory for fewer bodies than that.
func writesAreLimited(a *attacker) error {
	if a.target == a.cluster.agent {
		return bodiesAreLimited(a)
	}
	return saw(`^429`)(a)
}

// buffersAreFull proves an attack whose requests wait for the server's memory instead of failing.
func buffersAreFull(a *attacker) error {
	return a.requestsUseNearly(serverMemory, a.cluster.admin, "/metrics")
}

// requestsUseNearly returns nil if the metrics of a process show that its requests use nearly all
// that one client gets of a budget.
func (a *attacker) requestsUseNearly(budget float64, api *harness.Client, metrics string) error {
	used, err := api.MetricAt(testkit.Context(a.t), metrics, "konsul_http_memory_bytes")
	if err == nil && used < budget*3/4 {
		return fmt.Errorf("requests use only %.0f of %.0f bytes", used, budget)
	}
	return err
}

// connect starts n clients that each open a connection, use it, and begin again. Together they open
// at most 2,000 connections a second: the test is about the pools of Konsul, not the kernel's.
func (a *attacker) connect(addr string, n int, use func(client int, conn net.Conn)) {
	const gap = 500 * time.Microsecond
	ctx := a.t.Context()
	for client := range n {
		var dialer net.Dialer
		if a.addresses > 0 {
			dialer.LocalAddr = &net.TCPAddr{IP: net.IPv4(127, 0, 6, byte(1+client%a.addresses))}
		}
		a.running.Go(func() {
			harness.Hold(ctx, time.Duration(client)*gap)
			for ctx.Err() == nil {
				if conn, err := dialer.DialContext(ctx, "tcp", addr); err == nil {
					a.with(conn, func() { use(client, conn) })
				}
				harness.Hold(ctx, time.Duration(n)*gap)
			}
		})
	}
}

// with runs use, and closes the connection when use returns or the attack ends.
func (a *attacker) with(conn net.Conn, use func()) {
	_ = conn.(*net.TCPConn).SetLinger(0) // frees the port at once
	defer conn.Close()
	stop := context.AfterFunc(a.t.Context(), func() { _ = conn.Close() })
	defer stop()
	use()
}

// flood starts n clients that send one request after another, whatever the responses are. Together
// they send at most 2,000 a second.
func (a *attacker) flood(n int, request func(client int) []byte) {
	a.connect(a.target.HTTP, n, func(client int, conn net.Conn) {
		for {
			_, open := a.exchange(conn, request(client))
			if !open {
				return
			}
			harness.Hold(a.t.Context(), time.Duration(n)*time.Second/2000)
		}
	})
}

// repeat is flood with one request for all clients.
func (a *attacker) repeat(n int, request []byte) {
	a.flood(n, func(int) []byte { return request })
}

// exchange sends a request and records the outcome. It returns the status, which is 0 without a
// response, and whether the connection stays open.
func (a *attacker) exchange(conn net.Conn, request []byte) (status int, open bool) {
	timeout := headerTimeout
	if conn.RemoteAddr().String() == a.target.DNS {
		timeout = dnsTimeout
	}
	begin := time.Now()
	_, _ = conn.Write(request) // a refusal can arrive although the write fails
	resp, err := http.ReadResponse(bufio.NewReader(conn), nil)
	if err != nil {
		if time.Since(begin) < timeout {
			a.record(displaced)
		} else {
			a.record(timedOut)
		}
		return 0, false
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	a.recordResponse(resp.StatusCode, body)
	return resp.StatusCode, err == nil && !resp.Close
}

// request returns a request with the neighbour's token.
func (a *attacker) request(method, target, body string) []byte {
	return requestWith(a.api.Token, method, target, body)
}

func requestWith(token, method, target, body string) []byte {
	request := fmt.Appendf(nil, "%s %s HTTP/1.1\r\nHost: localhost\r\n", method, target)
	if token != "" {
		request = fmt.Appendf(request, "Authorization: Bearer %s\r\n", token)
	}
	return fmt.Appendf(request, "Content-Length: %d\r\n\r\n%s", len(body), body)
}

// tooMany returns a number of clients that exceeds the target's waits, which may use four fifths of
// the connections. It also exceeds the connections, unless the flood may disturb the services: if
// it comes from their address, or from pods with their token that each have fewer connections.
//
// A flood from many addresses can displace a new connection once an eighth of the limit has
// followed it. With the small limit of the short form that takes only 50 ms, which a busy machine
// can need for a request. So there, fewer clients than that eighth reconnect at a time.
func (a *attacker) tooMany() int {
	switch {
	case a.addresses == 0, a.addresses == pods:
		return a.target.connections * 13 / 16
	case a.addresses > 1 && testing.Short():
		return a.target.connections * 17 / 16
	}
	return a.target.connections * 5 / 4
}
