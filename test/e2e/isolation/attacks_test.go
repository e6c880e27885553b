//go:build e2e

package isolation

import (
	"bytes"
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/miekg/dns"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// largeClients is a number of clients whose largest values together exceed the memory for requests.
const largeClients = 160

var largestValue = strings.Repeat("v", 512<<10)

func fromAddresses(n int, start func(*attacker)) func(*attacker) {
	return func(a *attacker) {
		a.addresses = n
		start(a)
	}
}

// deniedQueries needs no permission: a blocking query of a list that is denied waits, too.
func deniedQueries(a *attacker) {
	a.repeat(a.tooMany(), a.request("GET", "/v1/catalog/services?index=1", ""))
}

// silentConnections sends one byte, so that the kernel passes each connection on at once.
func silentConnections(a *attacker) { a.repeat(a.tooMany(), []byte("G")) }

// unfinishedHeaders pauses after each connection, or parsing would take all processors.
func unfinishedHeaders(a *attacker) {
	// The header has 16 KB. With more than 500 fields, the server would refuse it at once.
	field := "a:" + strings.Repeat("b", 29) + "\r\n"
	header := []byte("GET /v1/status/leader HTTP/1.1\r\n" + strings.Repeat(field, 490))
	a.connect(a.target.HTTP, 200, func(_ int, conn net.Conn) {
		a.exchange(conn, header)
		harness.Hold(a.t.Context(), time.Second)
	})
}

// inventedTokens sends a new secret with each request, so the agent must ask the server each time.
func inventedTokens(a *attacker) {
	targets := []string{"/v1/agent/services", "/v1/catalog/services?index=1"}
	a.flood(a.tooMany(), func(client int) []byte {
		return requestWith(rand.Text()+rand.Text(), "GET", targets[client%2], "")
	})
}

// polls has enough clients to exceed the rate even if each request takes long.
func polls(a *attacker) { a.repeat(256, a.request("GET", "/v1/status/leader", "")) }

// hangingDNSQueries asks for names that go to the recursor. It waits for a response after each
// burst, because otherwise the kernel would drop packets before Konsul sees them.
func hangingDNSQueries(a *attacker) {
	const burst = 32
	conn, err := dns.Dial("udp", a.target.DNS)
	require.NoError(a.t, err)
	sent := map[uint16]time.Time{}
	var id uint16
	send := func(name string) {
		id++
		query := new(dns.Msg).SetQuestion(name, dns.TypeA)
		query.Id = id
		sent[id] = time.Now()
		_ = conn.WriteMsg(query)
	}
	a.running.Go(func() {
		defer conn.Close()
		for a.t.Context().Err() == nil {
			for range burst {
				send(rand.Text() + ".example.")
			}
			send("evil.service.consul.")
			_ = conn.SetReadDeadline(time.Now().Add(time.Second))
			for {
				resp, err := conn.ReadMsg()
				if err != nil || resp.Id == id {
					break
				}
				if resp.Rcode != dns.RcodeServerFailure {
					continue
				}
				took := time.Since(sent[resp.Id])
				if took < dnsTimeout {
					a.record(dnsRefused)
				} else if took >= forwardTimeout {
					a.record(dnsQueued)
				}
			}
			harness.Hold(a.t.Context(), 10*time.Millisecond)
		}
	})
}

// silentDNSConnections needs other addresses than that of the services, and fewer than DNS has
// connections. A query has no token, so only the address distinguishes its tenant.
func silentDNSConnections(a *attacker) {
	a.connect(a.target.DNS, 300, func(_ int, conn net.Conn) { a.exchange(conn, nil) })
}

func watches(a *attacker) { a.repeat(a.tooMany(), a.request("GET", "/watch?key=evil/quiet", "")) }

func blockingQueries(a *attacker) {
	a.repeat(a.tooMany(), a.request("GET", "/v1/kv/evil/quiet?index=1", ""))
}

func lockWaiters(a *attacker) {
	ctx := testkit.Context(a.t)
	sessions := make([]string, 16)
	for i := range sessions {
		id, err := a.api.CreateSession(ctx, time.Hour, 0)
		require.NoError(a.t, err)
		sessions[i] = id
	}
	holder, waiters := sessions[0], sessions[1:]
	_, err := a.cluster.admin.Acquire(ctx, "evil/lock", holder, nil)
	require.NoError(a.t, err)
	a.flood(a.tooMany(), func(client int) []byte {
		return a.request("PUT", "/kv/evil/lock?wait=10m&acquire="+waiters[client%len(waiters)], "")
	})
}

// largeFilters sends blocking queries, which keep their compiled filters while they wait.
func largeFilters(a *attacker) {
	const path = "/v1/health/service/evil"
	resp, err := a.cluster.admin.Get(testkit.Context(a.t), path)
	require.NoError(a.t, err)
	a.flood(300, func(client int) []byte {
		filter := fmt.Sprintf(`Service.ID matches "a{1000}b{1000}c{1000}d{900}%d"`, client)
		query := url.Values{"index": {resp.Header.Get("X-Consul-Index")}, "filter": {filter}}
		return a.request("GET", path+"?"+query.Encode(), "")
	})
}

// unreadResponses asks for more on each connection than the buffers of the kernel hold. The list is
// larger than the buffers between an agent and the server, too.
func unreadResponses(a *attacker) {
	for i := range 32 {
		key := fmt.Sprint("/v1/kv/evil/large/", i)
		require.NoError(a.t, call(testkit.Context(a.t), a.cluster.admin, "PUT", key, largestValue, nil))
	}
	targets := []string{"/v1/kv/evil/large/0?raw", "/v1/kv/evil/large/?recurse"}
	a.connect(a.target.HTTP, largeClients, func(client int, conn net.Conn) {
		_, _ = conn.Write(bytes.Repeat(a.request("GET", targets[client%2], ""), 32))
		harness.Hold(a.t.Context(), 15*time.Second) // less than the timeout of a write
	})
}

func slowBodies(a *attacker) {
	request := a.request("PUT", "/v1/kv/evil/slow", largestValue)
	unfinished := request[:len(request)-1]
	a.connect(a.target.HTTP, largeClients, func(_ int, conn net.Conn) { a.exchange(conn, unfinished) })
}

// largeWrites keeps the queue of writes full. A client pauses after a refusal, or receiving refused
// values would take all processors. The network has no shares, so the test would then depend on
// the speed of the machine.
func largeWrites(a *attacker) {
	request := a.request("PUT", "/v1/kv/evil/written", largestValue)
	a.connect(a.target.HTTP, largeClients, func(_ int, conn net.Conn) {
		for {
			status, open := a.exchange(conn, request)
			if status != http.StatusOK {
				harness.Hold(a.t.Context(), time.Second)
			}
			if !open {
				return
			}
		}
	})
}

func fillWithInstances(a *attacker) {
	fillRegistry(a, func(n int, meta string) (string, string) {
		return registerPath, fmt.Sprintf(`{"Name":"evil","ID":"evil%d","Meta":%s}`, n, meta)
	})
}

func fillWithHosts(a *attacker) {
	fillRegistry(a, func(n int, meta string) (string, string) {
		return fmt.Sprint("/hosts/evil", n), hostRenewal(n, meta)
	})
}

// fillRegistry registers large records until one is refused, and then fills the rest with small
// ones. The records stay, so it must be the last attack of a neighbour.
func fillRegistry(a *attacker, record func(n int, meta string) (target, body string)) {
	n := 100
	for _, pairs := range []int{60, 8, 1, 0} {
		for status := http.StatusOK; status == http.StatusOK; n++ {
			target, body := record(n, meta(pairs))
			resp, err := a.api.Do(testkit.Context(a.t), "PUT", target, []byte(body))
			require.NoError(a.t, err)
			a.recordResponse(resp.Status, resp.Body)
			status = resp.Status
		}
	}
}

// meta returns a JSON object with n pairs of about 500 bytes.
func meta(n int) string {
	pairs := make([]string, n)
	for i := range pairs {
		pairs[i] = fmt.Sprintf(`"k%d":%q`, i, largestValue[:500])
	}
	return "{" + strings.Join(pairs, ",") + "}"
}

// hostRenewal returns the body that registers the neighbour's nth host, at a foreign address.
func hostRenewal(n int, meta string) string {
	return fmt.Sprintf(`{"id":"00000000-0000-4000-8000-%012d","address":"127.0.6.6","revive":true,"meta":%s}`, n, meta)
}

// changesOfNode is a flood of small writes on all connections.
func changesOfNode(a *attacker) {
	a.flood(a.tooMany(), func(int) []byte {
		return a.request("PUT", "/hosts/evil", hostRenewal(1, fmt.Sprintf(`{"k":%q}`, rand.Text())))
	})
}

func takeOverRunningHost(a *attacker) {
	a.repeat(1, a.request("PUT", "/hosts/app", hostRenewal(2, "{}")))
}

// takeOverFailedHost may get the name of the host, but must not get its instance.
func takeOverFailedHost(a *attacker) {
	testkit.Until(a.t, "the lease of the host to end", func() bool {
		resp, err := a.cluster.admin.Get(testkit.Context(a.t), "/v1/health/node/failed")
		return err == nil && bytes.Contains(resp.Body, []byte(`"critical"`))
	})
	a.repeat(1, a.request("PUT", "/hosts/failed", hostRenewal(3, "{}")))
}

// checksOf registers more checks than a process runs at a time. Their target calls respond, and
// then keeps the connection open.
func checksOf(scheme string, respond func(net.Conn)) func(*attacker) {
	return func(a *attacker) {
		check := fmt.Sprintf(`{"HTTP":"%s://%s/","TLSSkipVerify":true,"Interval":"1s","Timeout":"60s"}`,
			scheme, startTarget(a, respond))
		checks := strings.Join(slices.Repeat([]string{check}, 16), ",")
		for i := range hostileChecks() / 16 {
			id := fmt.Sprint("evil", i)
			instance := fmt.Sprintf(`{"Name":"evil","ID":%q,"Checks":[%s]}`, id, checks)
			require.NoError(a.t, call(testkit.Context(a.t), a.api, "PUT", registerPath, instance, nil))
			a.t.Cleanup(func() {
				ctx, cancel := context.WithTimeout(context.Background(), testkit.Timeout)
				defer cancel()
				if a.target.Running() {
					assert.NoError(a.t, call(ctx, a.api, "PUT", deregisterPath+id, "", nil))
				}
			})
		}
	}
}

func hostileChecks() int { return testkit.Size(384, 2048) }

// checksWait proves that checks wait for a slot: all are due, many hang, and the others do not run.
func checksWait(a *attacker) error {
	const fewestSlots = 64
	harness.Hold(a.t.Context(), time.Second) // their interval
	a.mu.Lock()
	defer a.mu.Unlock()
	hanging := a.outcomes[checked] - a.outcomes[hungUp]
	if hanging < fewestSlots || hanging == hostileChecks() {
		return fmt.Errorf("%d of %d checks hang", hanging, hostileChecks())
	}
	return nil
}

func startTarget(a *attacker, respond func(net.Conn)) net.Addr {
	listener, err := net.Listen("tcp", ownAddress+":0")
	require.NoError(a.t, err)
	a.t.Cleanup(func() { _ = listener.Close() })
	serve := func(conn net.Conn) {
		a.with(conn, func() {
			a.record(checked)
			respond(conn)
			_, _ = io.Copy(io.Discard, conn)
			a.record(hungUp)
		})
	}
	a.running.Go(func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			a.running.Go(func() { serve(conn) })
		}
	})
	return listener.Addr()
}

func hang(net.Conn) {}

func endlessHeader(conn net.Conn) {
	_, _ = conn.Read(make([]byte, 1024))
	_, _ = io.WriteString(conn, "HTTP/1.1 200 OK\r\n"+strings.Repeat("a:\r\n", 32<<10))
}

// hugeCertificate changes the signature each time, because a Go client shares equal certificates.
func hugeCertificate(conn net.Conn) {
	der := slices.Clone(manyNames())
	_, _ = rand.Read(der[len(der)-8:])
	certificate := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: targetKey}
	_ = tls.Server(conn, &tls.Config{Certificates: []tls.Certificate{certificate}}).Handshake()
}

var targetKey = ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))

// manyNames returns a certificate of 240 KB that takes more than 10 MB when it is parsed.
var manyNames = sync.OnceValue(func() []byte {
	template := &x509.Certificate{URIs: slices.Repeat([]*url.URL{{Path: "a"}}, 80_000)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, targetKey.Public(), targetKey)
	if err != nil {
		panic(err)
	}
	return der
})
