//go:build e2e

package cluster

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/consul"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/security/certs/certstest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/test/harness"
)

// A node with 1 GiB survives hostile requests to every route, and serves another client meanwhile.
//
// The test has no list of routes. It takes them from the frontends, probes each one for the bodies
// that it reads and for its largest response (walkprobe_test.go), and sends these from hundreds of
// connections (walkflood_test.go). The short form floods all routes together, the long form each
// route by itself. The test is serial, because the floods keep all processors busy and would cause
// elections in other tests.
func TestNoRouteStopsANode(t *testing.T) {
	everyRouteScenario(t)
}

func BenchmarkNoRouteStopsANode(b *testing.B) { everyRouteScenario(b) }

func everyRouteScenario(t testing.TB) {
	if os.Getenv("KONSUL_TEST_RACE") == "1" {
		t.Skip("the race detector needs more than the node's 1 GiB")
	}
	v := startVictim(t)
	v.seed(t)
	weak := v.weakToken(t)
	fields := collectionFields(t)
	var plans [][]plan // of each route: without a token, and with the weak one
	for _, rt := range allRoutes(t) {
		plans = append(plans, []plan{v.probe(t, rt, nil, fields), v.probe(t, rt, weak, fields)})
	}
	v.checkProbes(t, slices.Concat(plans...))
	t.Logf("after the probes the node has used %s of CPU time", v.CPU())

	if testing.Short() {
		v.floodAll(t, slices.Concat(plans...), load{refused: 1, served: 3, streams: 2})
	} else {
		for _, p := range plans {
			subtest(t, strings.ReplaceAll(p[0].String(), "/", "_"), func(t testing.TB) {
				v.floodAll(t, p, load{refused: 50, served: 250, streams: 4})
			})
			v.checkRunning(t)
		}
		subtest(t, "host agent", func(t testing.TB) { v.floodAgent(t, weak, slices.Concat(plans...)) })
	}
	v.floodConnections(t)
	v.must(t, walkRequest{method: "GET", target: "/ui/access", header: weak}) // the token and its login have lasted
	if strings.Contains(v.Log(math.MaxInt), "panic") {
		t.Error("a handler has panicked")
	}
	t.Logf("the node has used %s of CPU time", v.CPU())
}

// subtest is the method Run, which testing.TB lacks.
func subtest(t testing.TB, name string, f func(testing.TB)) {
	t.Helper()
	switch t := t.(type) {
	case *testing.T:
		t.Run(name, func(t *testing.T) { f(t) })
	case *testing.B:
		t.Run(name, func(b *testing.B) { f(b) })
	}
}

// floodAgent sends the floods to a host agent of the node. The agent serves the routes of /v1/agent
// itself, and forwards the others.
func (v *victim) floodAgent(t testing.TB, weak http.Header, plans []plan) {
	t.Helper()
	agent := &victim{Node: v.startAgent(), plain: true, admin: v.admin, prober: v.bystander, bystander: v.bystander}
	for i := range 32 { // for large responses
		tags := slices.Repeat([]string{strings.Repeat("<", 2000)}, 28)
		agent.must(t, v.asAdmin("PUT", "/v1/agent/service/register", object{
			"Name": "seed",
			"ID":   fmt.Sprint("seed", i),
			"Tags": tags,
		}))
	}
	agent.floodAll(t, plans, load{refused: 2, served: 30})
	index := v.must(t, v.asAdmin("GET", "/v1/kv/seed", "")).header.Get("X-Consul-Index")
	waiting := make([]*hostile, 5000) // more than the agent's connections
	for i := range waiting {
		waiting[i] = &hostile{
			walkRequest: walkRequest{method: "GET", target: "/v1/kv/seed?wait=10m&index=" + index, header: weak},
			streams:     1,
		}
	}
	agent.flood(t, attack{name: "blocking"}, waiting)
	agent.must(t, walkRequest{method: "GET", target: "/v1/agent/self", header: weak})
	if strings.Contains(agent.Log(math.MaxInt), "panic") {
		t.Error("a handler of the agent has panicked")
	}
	t.Logf("the agent had at most %d MiB resident", agent.StatusBytes("VmHWM")>>20)
}

// route is a route of a frontend.
type route struct {
	api.Route
	frontend *api.Frontend
}

func (r route) path() string   { return r.frontend.Prefix + r.Pattern }
func (r route) String() string { return r.Method + " " + r.path() }

// allRoutes returns the tables that the router mounts.
func allRoutes(t testing.TB) (all []route) {
	t.Helper()
	svc := service.New(service.Config{}, apitest.NewLocal(t), &apitest.Cluster{})
	root := native.Frontend(svc, native.Config{})
	root.Routes = append(root.Routes, consul.HostRoutes(svc, "", "")...)
	for _, s := range []api.Frontend{root, v1.Frontend(svc, v1.Config{}), ui.New(svc).Frontend()} {
		for _, r := range s.Routes {
			all = append(all, route{r, &s})
		}
	}
	return all
}

// victim is the node under attack. It speaks HTTPS, because HTTP/2 needs that.
type victim struct {
	*harness.Node
	// plain is set for a host agent, which has neither TLS nor HTTP/2.
	plain bool
	// startAgent starts a host agent of the node, with the same limit of memory.
	startAgent func() *harness.Node
	admin      http.Header
	names      []string // for the parameters of paths
	// prober has the address of the attack. bystander has another one, and a new connection for
	// each request.
	prober, bystander *http.Transport
}

func startVictim(t testing.TB) *victim {
	t.Helper()
	ca := certstest.New(t)
	cert, secret, dir := ca.Node("localhost"), rand.Text()+rand.Text(), t.TempDir()
	if err := os.WriteFile(filepath.Join(dir, "token"), []byte(secret), 0o600); err != nil {
		t.Fatal(err)
	}
	c := harness.New(t, harness.Options{
		Prefix: func(int) []string { return []string{"sh", "-c", `ulimit -d 1048576 && exec "$@"`, "sh"} },
		Env: settings("KONSUL_NODE_NAME", "seed", "KONSUL_TLS_CERT_FILE", cert.Cert, "KONSUL_TLS_KEY_FILE", cert.Key,
			"KONSUL_TLS_CLUSTER_KEY_FILE", harness.ClusterSecret(t), "KONSUL_AUDIT_FILE", filepath.Join(dir, "audit"),
			"KONSUL_ACL_ENABLED", "true", "KONSUL_ACL_BOOTSTRAP_TOKEN_FILE", filepath.Join(dir, "token")),
	})
	n := c.Nodes[0]
	n.Start()
	v := &victim{
		Node:      n,
		admin:     http.Header{"Authorization": {"Bearer " + secret}},
		prober:    newTransport(http2),
		bystander: newTransport(http1),
	}
	v.bystander.DialContext, v.bystander.DisableKeepAlives = dialFrom("127.0.0.2"), true
	v.startAgent = func() *harness.Node {
		return c.StartHostAgent("app", "--cacert", ca.File, "--tls-server-name", "localhost",
			"--token-file", filepath.Join(dir, "token"))
	}
	t.Cleanup(v.prober.CloseIdleConnections)
	v.must(t, v.asAdmin("GET", "/acl/self", ""))
	return v
}

func (v *victim) checkRunning(t testing.TB) {
	t.Helper()
	if !v.Running() {
		t.Fatal("the node has ended")
	}
}

// try repeats a request until done accepts its response.
func (v *victim) try(
	ctx context.Context, through *http.Transport, r walkRequest, done func(response) error,
) (a response, err error) {
	err = testkit.Poll(testkit.Timeout, func() error {
		if !v.Running() {
			return testkit.Permanent(fmt.Errorf("%s: the node has ended", r))
		}
		a, err = v.do(ctx, through, r)
		if err == nil {
			err = done(a)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", r, err)
		}
		return nil
	})
	return a, err
}

// must repeats a request until it succeeds.
func (v *victim) must(t testing.TB, r walkRequest) response {
	t.Helper()
	a, err := v.try(t.Context(), v.prober, r, response.success)
	if err != nil {
		t.Fatal(err)
	}
	return a
}

// asAdmin returns a request with the management token. A body that is not a string is sent as JSON.
func (v *victim) asAdmin(method, target string, body any) walkRequest {
	text, ok := body.(string)
	if !ok {
		b, _ := json.Marshal(body)
		text = string(b)
	}
	return walkRequest{method: method, target: target, header: v.admin, body: []string{text}}
}

type object = map[string]any

// seed stores the data for large responses. A key, a service, an instance, a check, a node and a
// policy have the name "seed", so that it fits any parameter. The weak token writes "own".
func (v *victim) seed(t testing.TB) {
	t.Helper()
	var g errgroup.Group
	g.SetLimit(16)
	send := func(method, target string, body any) {
		g.Go(func() error {
			_, err := v.try(t.Context(), v.prober, v.asAdmin(method, target, body), response.success)
			return err
		})
	}
	escaped := func(n int) string { return strings.Repeat("<\"", n/2) } // it grows in JSON and in HTML
	for i := range 16 {
		value := make([]byte, 512<<10)
		_, _ = rand.Read(value) // a backup cannot compress it
		send("PUT", fmt.Sprint("/v1/kv/seed/large/", i), string(value))
	}
	for i := range 4 { // versions for the history
		send("PUT", "/kv/seed", fmt.Sprint(i, escaped(512<<10-2)))
		items := object{}
		for j := range 500 {
			items[fmt.Sprintf("seed/many/%d-%d-%01000d", i, j, 0)] = "v"
		}
		send("POST", "/batch/set", object{"items": items})
	}
	var tags []string
	for i := range 28 {
		tags = append(tags, fmt.Sprint(i, escaped(100), strings.Repeat("t", 1900)))
	}
	for i := range 64 {
		id := strings.TrimSuffix(fmt.Sprint("seed-", i), "-0")
		checks := slices.Repeat([]object{{"TTL": "24h", "Status": "passing"}}, 16)
		checks[0] = object{"TTL": "24h", "Status": "passing", "CheckID": id}
		send("PUT", "/v1/agent/service/register", object{"Name": "seed", "ID": id, "Tags": tags, "Checks": checks})
		send("POST", "/sessions", object{"name": escaped(128)})
		send("PUT", "/v1/event/fire/seed", escaped(100))
	}
	send("PUT", "/v1/agent/service/register", object{
		"Name":  "own",
		"Check": object{"TTL": "24h", "Status": "passing", "CheckID": "own"},
	})
	if err := g.Wait(); err != nil {
		t.Fatal(err)
	}
	var session struct{ ID string }
	if err := json.Unmarshal([]byte(v.must(t, v.asAdmin("PUT", "/v1/session/create", "")).body), &session); err != nil {
		t.Fatal(err)
	}
	v.names = []string{"seed", "any", session.ID} // "any" is a state of checks
}

// weakToken returns the headers for all frontends of the strongest token that must be harmless. It
// reads everything, and writes one prefix and one service.
func (v *victim) weakToken(t testing.TB) http.Header {
	t.Helper()
	v.must(t, v.asAdmin("PUT", "/acl/policies/seed", object{"rules": object{
		"keys": object{"": "read", "own": "write", "own/": "write"}, "services": object{"": "read", "own": "write"},
		"events": object{"": "read", "own": "write"}, "agents": object{"": "read"},
		"sessions": "read", "checks": "read", "cluster": "read", "data": "read", "acl": "read",
	}}))
	var token issued
	err := json.Unmarshal([]byte(v.must(t,
		v.asAdmin("POST", "/acl/tokens", object{"policies": []string{"seed"}})).body), &token)
	if err != nil {
		t.Fatal(err)
	}
	login := v.must(t, walkRequest{method: "POST", target: "/ui/sign-in", body: []string{"secret=" + token.Secret}})
	cookie, _, _ := strings.Cut(login.header.Get("Set-Cookie"), ";")
	return http.Header{"Authorization": {"Bearer " + token.Secret}, "Cookie": {cookie}}
}

// checkProbes fails the test if the floods would miss their targets.
func (v *victim) checkProbes(t testing.TB, plans []plan) {
	t.Helper()
	metrics := v.must(t, v.asAdmin("GET", "/metrics", "")).body
	type count struct{ reads, found, large, bodies, fields int }
	counts := map[string]count{}
	one := map[bool]int{true: 1}
	for _, p := range plans {
		if !strings.Contains(metrics, fmt.Sprintf("method=%q,route=%q", p.Method, p.path())) {
			t.Errorf("%s: no request has reached the route", p)
		}
		if p.header == nil {
			continue
		}
		t.Logf("%s: reads %d bytes %v; %s has %d bytes", p, p.limit, p.fields, p.largest.target, p.size)
		c := counts[p.frontend.Prefix]
		c.reads += one[p.Method == http.MethodGet]
		c.found += one[p.Method == http.MethodGet && p.size >= 0]
		c.large += one[p.size >= largeResponse]
		c.bodies += one[p.limit > 0]
		c.fields += len(p.fields)
		counts[p.frontend.Prefix] = c
	}
	for prefix, c := range counts {
		// The console has forms instead of JSON.
		if c.found < c.reads*3/4 || c.large < 3 || c.bodies < 3 || (c.fields < 3 && prefix != "/ui") {
			t.Errorf("the probes of %s have found too little: %+v", cmp.Or(prefix, "the native API"), c)
		}
	}
}
