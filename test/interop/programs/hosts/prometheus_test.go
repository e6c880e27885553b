package hosts

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
	"github.com/neogan74/konsul/test/interop/internal/guide"
)

// Prometheus has the job of docs/monitoring.md. It discovers and scrapes the instances of a
// service, also while its first name server is down. It uses DNS, because Debian builds it without
// consul_sd_configs.
func TestPrometheusDiscoversServices(t *testing.T) {
	const instances = 150 // their records do not fit into a response over UDP
	c := startNameServers(t)
	port := startExporter(t)
	n := c.Nodes[2]
	register := func(i int, tag string) {
		const body = `{"Name":"web","ID":"web-%d","Address":"127.0.2.%[1]d","Port":%s,"Tags":[%q]}`
		put(t, n, "/v1/agent/service/register", fmt.Sprintf(body, i, port, tag))
	}
	prometheus := startPrometheus(t, c)
	// The value of the metric is the address that Prometheus has connected to.
	scrapes := func(event string, first, last int) {
		var want []string
		for i := first; i <= last; i++ {
			want = append(want, fmt.Sprintf("7f0002%02x.addr.dc1.consul:%s %[1]d", i, port))
		}
		await(t, event, func() error {
			got, err := query(t, prometheus, `last_byte_of_address{job="web"}`)
			if err != nil {
				return err
			}
			return same(got, want)
		})
	}

	register(instances+1, "other")
	register(1, "metrics")
	scrapes("the first instance", 1, 1)
	for i := 2; i <= instances; i++ {
		register(i, "metrics")
	}
	scrapes("all instances", 1, instances)

	c.Nodes[0].Kill9()
	put(t, n, "/v1/agent/service/maintenance/web-1?enable=true", "")
	put(t, n, "/v1/agent/service/deregister/web-2", "")
	scrapes("an unhealthy and a deregistered instance to disappear", 3, instances)

	for i := 3; i <= instances; i++ {
		put(t, n, fmt.Sprint("/v1/agent/service/deregister/web-", i), "")
	}
	scrapes("the last instance to disappear", 1, 0)
}

// startNameServers starts three servers with DNS on port 53, the only port of a resolv.conf.
func startNameServers(t *testing.T) *harness.Cluster {
	t.Helper()
	c := harness.New(t, harness.Options{Nodes: 3})
	for _, n := range c.Nodes {
		n.DNS = netip.AddrPortFrom(netip.MustParseAddrPort(n.DNS).Addr(), 53).String()
		n.SetEnv("KONSUL_DNS_ADDR", n.DNS)
		n.Start()
	}
	c.WaitReady(testkit.Timeout)
	return c
}

// startExporter serves a metric at all addresses of the test's network namespace.
func startExporter(t *testing.T) (port string) {
	t.Helper()
	listener, err := net.Listen("tcp4", ":0")
	require.NoError(t, err)
	serve := func(w http.ResponseWriter, r *http.Request) {
		local := r.Context().Value(http.LocalAddrContextKey).(*net.TCPAddr)
		fmt.Fprintln(w, "last_byte_of_address", local.IP.To4()[3])
	}
	server := &httptest.Server{Listener: listener, Config: &http.Server{Handler: http.HandlerFunc(serve)}}
	server.Start()
	t.Cleanup(server.Close)
	return fmt.Sprint(listener.Addr().(*net.TCPAddr).Port)
}

// startPrometheus starts Prometheus with the servers as its name servers.
func startPrometheus(t *testing.T, c *harness.Cluster) *harness.Client {
	t.Helper()
	h := &host{t: t, name: "Prometheus", dir: t.TempDir()}
	var resolvers strings.Builder
	for _, n := range c.Nodes {
		fmt.Fprintln(&resolvers, "nameserver", strings.TrimSuffix(n.DNS, ":53"))
	}
	// By default, Prometheus asks every 30 s and scrapes every minute.
	job := guide.Block(t, "monitoring.md", "dns_sd_configs")
	config := "global: {scrape_interval: 2s}\n" + job + "        refresh_interval: 1s\n"
	require.NoError(t, os.WriteFile(filepath.Join(h.dir, "resolv.conf"), []byte(resolvers.String()), 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(h.dir, "prometheus.yml"), []byte(config), 0o600))

	const script = `mount --bind resolv.conf /etc/resolv.conf
exec prometheus --config.file prometheus.yml --storage.tsdb.path data --web.listen-address "$ADDRESS"`
	address := testkit.Addr(t)
	process := h.spawn("log", []string{"unshare", "--mount", "sh", "-ec", script}, "ADDRESS="+address)
	t.Cleanup(func() { require.NoError(t, process.Kill()) })
	return harness.NewClient(address).WithoutReuse()
}

// query returns the label instance and the value of each series.
func query(t *testing.T, prometheus *harness.Client, expression string) (series []string, err error) {
	t.Helper()
	response, err := prometheus.Get(testkit.Context(t), "/api/v1/query?query="+url.QueryEscape(expression))
	if err != nil {
		return nil, err
	}
	var body struct {
		Data struct {
			Result []struct {
				Metric struct{ Instance string }
				Value  [2]any // the time and the value
			}
		}
	}
	if err := response.Want(http.StatusOK); err != nil {
		return nil, err
	}
	err = response.JSON(&body)
	for _, r := range body.Data.Result {
		series = append(series, fmt.Sprint(r.Metric.Instance, " ", r.Value[1]))
	}
	return series, err
}

// put repeats a write until it succeeds.
func put(t *testing.T, n *harness.Node, target, body string) {
	t.Helper()
	testkit.Eventually(t, "PUT "+target, func() error {
		response, err := n.Do(testkit.Context(t), http.MethodPut, target, []byte(body))
		if err != nil {
			return err
		}
		return response.Want(http.StatusOK)
	})
}
