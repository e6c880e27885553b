package programs

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/miekg/dns"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

const instances = 100

// kinds are the ways to register an instance and to keep it healthy. In the texts, $ID, $ADDRESS
// and $URL stand for those of the instance. An instance without a heartbeat has an HTTP check.
var kinds = []struct{ name, register, body, heartbeat, report string }{
	{name: "v1-ttl", register: "/v1/agent/service/register", heartbeat: "/v1/agent/check/pass/service:$ID",
		body: `{"Name":"web","ID":"$ID","Address":"$ADDRESS","Port":80,"Check":{"TTL":"10s"}}`},
	{name: "v1-http", register: "/v1/agent/service/register",
		body: `{"Name":"web","ID":"$ID","Address":"$ADDRESS","Port":80,"Check":{"HTTP":"$URL","Interval":"2s",` +
			`"Timeout":"10s"}}`},
	{
		name:      "native-ttl",
		register:  "/services/web",
		heartbeat: "/services/web/checks/ttl?id=$ID",
		report:    `{"status":"passing"}`,
		body:      `{"id":"$ID","address":"$ADDRESS","port":80,"checks":[{"ttl":"10s"}]}`,
	},
	{name: "native-http", register: "/services/web",
		body: `{"id":"$ID","address":"$ADDRESS","port":80,"checks":[{"http":"$URL","interval":"2s","timeout":"10s"}]}`},
	{name: "native-heartbeat", register: "/services/web", heartbeat: "/services/web/heartbeat?id=$ID",
		body: `{"id":"$ID","address":"$ADDRESS","port":80,"ttl":"10s"}`},
}

// Remote callers register instances through all nodes. Each node is killed in turn. Every response
// of the others has all instances, HAProxy keeps all backends, and the HTTP checks keep running.
func TestNoInstanceIsMissingWhileANodeIsDown(t *testing.T) {
	// Both exceed the TTLs, and the 10 s after which a member counts as lost.
	outage := testkit.Size(15*time.Second, time.Minute)
	c := harness.Start(t, harness.Options{Nodes: 3, Env: map[string]string{
		"KONSUL_HTTP_LOCAL_PROXY": "true", // all callers count as remote
	}})
	f := startFleet(t, c)
	proxy := startHAProxy(t, c)
	for _, victim := range c.Nodes {
		readers := map[string]reader{"HAProxy": proxy}
		for _, n := range c.Nodes {
			if n != victim {
				readers[n.Name+", /v1"] = passing(n)
				readers[n.Name+", native"] = healthy(n)
				readers[n.Name+", DNS"] = resolved(n)
			}
		}
		for name, read := range readers {
			testkit.Eventually(t, name+" to have all instances", func() error {
				return f.complete(testkit.Context(t), read)
			})
		}
		t.Logf("killing %s; the leader is %s", victim.Name, c.Leader().Name)
		stop := f.observe(t, readers)
		victim.Kill9()
		harness.Hold(t.Context(), outage)
		f.awaitChecks(t)
		victim.Start()
		victim.WaitReady(testkit.Timeout)
		f.awaitChecks(t) // the observers also see the checks move back
		stop()
		if t.Failed() {
			return
		}
	}
}

// fleet is the instances of the service web. Nothing connects to their addresses.
type fleet struct {
	ids     map[string]string // by address
	checked []string          // the ids of instances with an HTTP check
	probed  sync.Map          // has the ids whose HTTP check has run
}

func startFleet(t *testing.T, c *harness.Cluster) *fleet {
	t.Helper()
	f := &fleet{ids: map[string]string{}}
	listener, err := net.Listen("tcp", net.JoinHostPort(machineAddress(t), "0"))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{
		Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			f.probed.Store(r.URL.Path[1:], true)
		}),
	}
	var wg sync.WaitGroup
	wg.Go(func() { _ = server.Serve(listener) })
	t.Cleanup(func() {
		_ = server.Close()
		wg.Wait()
	})
	for i := range instances {
		kind := kinds[i%len(kinds)]
		id, address := fmt.Sprint(kind.name, "-", i), fmt.Sprint("198.51.100.", i+1)
		fill := strings.NewReplacer("$ID", id, "$ADDRESS", address, "$URL",
			fmt.Sprintf("http://%s/%s", listener.Addr(), id)).Replace
		f.ids[address] = id
		put(t, c.Nodes[i%len(c.Nodes)], kind.register, fill(kind.body))
		if kind.heartbeat == "" {
			f.checked = append(f.checked, id)
		} else {
			wg.Go(func() { beat(t.Context(), c.Nodes, i, fill(kind.heartbeat), kind.report) })
		}
	}
	return f
}

// machineAddress returns an address of this machine that is not a loopback address. No node takes
// over the check of a loopback address from another.
func machineAddress(t *testing.T) string {
	t.Helper()
	addresses, err := net.InterfaceAddrs()
	for _, a := range addresses {
		if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && !n.IP.IsLoopback() {
			return n.IP.String()
		}
	}
	t.Fatalf("the test needs an IPv4 address that is not a loopback address; found %v, error %v", addresses, err)
	return ""
}

// beat sends a heartbeat every two seconds until ctx ends. After a failure it uses the next node.
func beat(ctx context.Context, nodes []*harness.Node, node int, target, body string) {
	for ctx.Err() == nil {
		attempt, cancel := context.WithTimeout(ctx, 2*time.Second)
		a, err := nodes[node%len(nodes)].Do(attempt, http.MethodPut, target, []byte(body))
		cancel()
		pause := 2 * time.Second
		if err != nil || a.Status != http.StatusOK {
			node, pause = node+1, 200*time.Millisecond
		}
		harness.Hold(ctx, pause)
	}
}

// awaitChecks waits until every HTTP check has run again. A check that no node runs keeps passing.
func (f *fleet) awaitChecks(t *testing.T) {
	t.Helper()
	f.probed.Clear()
	for _, id := range f.checked {
		testkit.Until(t, "the check of "+id+" to run", func() bool {
			_, ok := f.probed.Load(id)
			return ok
		})
	}
}

// A reader returns the addresses of the healthy instances.
type reader func(context.Context) ([]string, error)

// errUnavailable is the refusal of a linearizable read during an election. It lists no instances.
var errUnavailable = errors.New("the node is unavailable")

// complete returns an error unless read returns each instance once.
func (f *fleet) complete(ctx context.Context, read reader) error {
	addresses, err := read(ctx)
	if err != nil {
		return err
	}
	var missing []string
	for address, id := range f.ids {
		if !slices.Contains(addresses, address) {
			missing = append(missing, id)
		}
	}
	slices.Sort(missing)
	if len(missing) > 0 || len(addresses) != instances {
		return fmt.Errorf("%d of %d instances; missing: %v", len(addresses), instances, missing)
	}
	return nil
}

// observe polls the readers until the returned function is called. An incomplete response fails
// the test, and so does a reader that is unavailable most of the time.
func (f *fleet) observe(t *testing.T, readers map[string]reader) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	begin := time.Now()
	for name, read := range readers {
		wg.Go(func() {
			var complete, refused int
			for ; ctx.Err() == nil; harness.Hold(ctx, 100*time.Millisecond) {
				switch err := f.complete(testkit.Context(t), read); {
				case err == nil:
					complete++
				case errors.Is(err, errUnavailable):
					refused++
				default:
					t.Errorf("%s, after %.1f s: %v", name, time.Since(begin).Seconds(), err)
					return
				}
			}
			t.Logf("%s: %d complete responses, %d refusals", name, complete, refused)
			if complete <= refused {
				t.Errorf("%s refused most requests", name)
			}
		})
	}
	stop = func() {
		cancel()
		wg.Wait()
	}
	t.Cleanup(stop)
	return stop
}

func getJSON(ctx context.Context, n *harness.Node, target string, result any) error {
	a, err := n.Get(ctx, target)
	switch {
	case err != nil:
		return err
	case a.Status >= http.StatusInternalServerError:
		return fmt.Errorf("%w: %w", errUnavailable, a.Err())
	case a.Status != http.StatusOK:
		return a.Err()
	}
	return a.JSON(result)
}

func passing(n *harness.Node) reader {
	return func(ctx context.Context) (addresses []string, err error) {
		var entries []struct{ Service struct{ Address string } }
		err = getJSON(ctx, n, "/v1/health/service/web?passing", &entries)
		for _, e := range entries {
			addresses = append(addresses, e.Service.Address)
		}
		return addresses, err
	}
}

func healthy(n *harness.Node) reader {
	return func(ctx context.Context) (addresses []string, err error) {
		var service struct{ Instances []struct{ Address string } }
		err = getJSON(ctx, n, "/services/web?healthy=true", &service)
		for _, instance := range service.Instances {
			addresses = append(addresses, instance.Address)
		}
		return addresses, err
	}
}

// resolved asks for A records over TCP. HAProxy asks for SRV records over UDP.
func resolved(n *harness.Node) reader {
	return func(ctx context.Context) (addresses []string, err error) {
		client := dns.Client{Net: "tcp", Timeout: testkit.Timeout}
		response, _, err := client.ExchangeContext(ctx,
			new(dns.Msg).SetQuestion("web.service.consul.", dns.TypeA), n.DNS)
		if err != nil {
			return nil, err
		}
		for _, record := range response.Answer {
			addresses = append(addresses, dns.Field(record, 1))
		}
		return addresses, nil
	}
}

// With "hold obsolete 0s", one response without an instance removes its backend.
const haproxyConfig = `
global
  stats socket ipv4@%s
defaults
  timeout connect 5s
  timeout client 5s
  timeout server 5s
frontend web
  bind %s
  default_backend web
backend web
  server-template web %d _web._tcp.service.consul resolvers konsul resolve-prefer ipv4 init-addr none
resolvers konsul
  accepted_payload_size 8192
  hold obsolete 0s
`

// startHAProxy starts HAProxy with all nodes as name servers. The reader returns its backends.
func startHAProxy(t *testing.T, c *harness.Cluster) reader {
	t.Helper()
	stats, file := testkit.Addr(t), filepath.Join(t.TempDir(), "haproxy.cfg")
	config := fmt.Sprintf(haproxyConfig, stats, testkit.Addr(t), instances)
	for _, n := range c.Nodes {
		config += fmt.Sprintf("  nameserver %s %s\n", n.Name, n.DNS)
	}
	if err := os.WriteFile(file, []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	start(t, c.Nodes[0], "/usr/sbin/haproxy", "-db", "-f", file)
	return func(ctx context.Context) (addresses []string, err error) {
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", stats)
		if err != nil {
			return nil, err
		}
		defer conn.Close()
		_ = conn.SetDeadline(time.Now().Add(testkit.Timeout))
		if _, err := io.WriteString(conn, "show servers state web\n"); err != nil {
			return nil, err
		}
		state, err := io.ReadAll(conn)
		for line := range strings.Lines(string(state)) {
			// Field 4 is the address, and field 5 the state: 2 is running.
			if f := strings.Fields(line); len(f) > 5 && f[5] == "2" {
				addresses = append(addresses, f[4])
			}
		}
		return addresses, err
	}
}
