package v1_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	dnswire "github.com/miekg/dns"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/dns"
	"github.com/neogan74/konsul/cluster/clustertest"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admin"
	"github.com/neogan74/konsul/service/registry/reconcile"
	"github.com/neogan74/konsul/test/api/frontendtest"
)

// frontends has the four frontends of one node.
type frontends struct {
	*apitest.Server
	t *testing.T
	// dns omits critical instances, and strictDNS also those with a warning.
	dns, strictDNS dnswire.Handler
	// header has the token and the console's cookie of the client.
	header []string
}

func serveFrontends(t *testing.T, cfg service.Config, node service.Node, cl admin.Cluster) frontends {
	t.Helper()
	s := frontends{t: t}
	s.Server = apitest.Start(t, apitest.Config{Service: cfg, Routes: hostRoutes, Frontends: []apitest.Frontend{
		frontendtest.Console,
		func(svc *service.Service) api.Frontend {
			s.dns, s.strictDNS = dnsHandler(t.Context(), svc, false), dnsHandler(t.Context(), svc, true)
			return v1.Frontend(svc, v1.Config{})
		},
	}}, node, cl)
	return s
}

func dnsHandler(ctx context.Context, svc *service.Service, onlyPassing bool) dnswire.Handler {
	return dns.NewHandler(ctx, dns.Config{
		Domain: "consul", Datacenter: "dc1", OnlyPassing: onlyPassing,
		Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry(),
	}, svc.Registry.Discovery())
}

// dnsRecorder keeps the response to a query.
type dnsRecorder struct {
	dnswire.ResponseWriter
	response *dnswire.Msg
}

func (r *dnsRecorder) RemoteAddr() net.Addr          { return new(net.TCPAddr) }
func (r *dnsRecorder) WriteMsg(m *dnswire.Msg) error { r.response = m; return nil }

func resolves(h dnswire.Handler, name string) bool {
	var r dnsRecorder
	h.ServeDNS(&r, new(dnswire.Msg).SetQuestion(name+".service.consul.", dnswire.TypeA))
	return len(r.response.Answer) > 0
}

// shows reports whether a GET succeeds and its response contains text. Each frontend has its own
// status for a service that is hidden, missing or expired. Any other status fails the test.
func (s frontends) shows(target, text string) bool {
	s.t.Helper()
	a := s.Get(target, s.header...)
	require.Contains(s.t, []int{200, 401, 403, 404, 410}, a.Status, "%s: %s", target, a.Body)
	return a.Status == 200 && strings.Contains(string(a.Body), text)
}

// consulChecksPass derives the health from the list of checks, as many of Consul's clients do.
func (s frontends) consulChecksPass(name string) bool {
	s.t.Helper()
	a := s.Get("/v1/health/service/"+name, s.header...)
	var entries []struct{ Checks []struct{ Status string } }
	if json.Unmarshal(a.Body, &entries) != nil || len(entries) == 0 {
		return false
	}
	for _, check := range entries[0].Checks {
		if check.Status == "critical" {
			return false
		}
	}
	return true
}

// health is the state of a service's only instance. A higher value is better.
type health int

const (
	absent  health = iota
	expired        // only the console still lists the service, as down
	critical
	warning
	passing
)

const instanceAddress = "10.1.2.3"

// expect asks every frontend about a service. Each question has the worst health for which its
// response is yes.
func (s frontends) expect(name string, want health) {
	s.t.Helper()
	page := "/ui/services/service?name=" + name
	for _, q := range []struct {
		question string
		from     health
		yes      bool
	}{
		{"native: registered", critical, s.shows("/services/"+name, instanceAddress)},
		{"native: listed", critical, s.shows("/services", `"`+name+`"`)},
		{"/v1: registered", critical, s.shows("/v1/catalog/service/"+name, instanceAddress)},
		{"/v1: listed", critical, s.shows("/v1/catalog/services", `"`+name+`"`)},
		{"console: registered", critical, s.shows(page, instanceAddress)},
		{"console: listed", expired, s.shows("/ui/services", ">"+name+"<")},

		{"native: field healthy", warning, s.shows("/services/"+name, `"healthy":true`)},
		{"native: selected as healthy", warning, s.shows("/services/"+name+"?healthy", instanceAddress)},
		{"native: listed as healthy", warning, s.shows("/services?healthy", `"`+name+`"`)},
		{"/v1: no critical check", warning, s.consulChecksPass(name)},
		{"DNS: resolves", warning, resolves(s.dns, name)},
		{
			"console: shown as healthy", warning,
			s.shows(page, `<td><span class="badge passing">`) || s.shows(page, `<td><span class="badge warning">`),
		},
		{
			"console: counted as healthy", warning,
			s.shows("/ui/services?q="+name, "<td>1 passing") || s.shows("/ui/services?q="+name, "<td>1 warning"),
		},

		{"/v1: selected as passing", passing, s.shows("/v1/health/service/"+name+"?passing", instanceAddress)},
		{"DNS with only_passing: resolves", passing, resolves(s.strictDNS, name)},
	} {
		assert.Equal(s.t, want >= q.from, q.yes, "service %s: %s", name, q.question)
	}
}

// registerNative and registerConsul register a service with one instance. fields is a part of the
// JSON that begins with a comma.
func (s frontends) registerNative(name, fields string) {
	s.t.Helper()
	s.PutJSON("/services/"+name, fmt.Sprintf(`{"address":%q,"port":80%s}`, instanceAddress, fields),
		s.header...).Want(200)
}

func (s frontends) registerConsul(name, fields string) {
	s.t.Helper()
	s.PutJSON("/v1/agent/service/register",
		fmt.Sprintf(`{"Name":%q,"Address":%q,"Port":80%s}`, name, instanceAddress, fields), s.header...).Want(200)
}

func (s frontends) form(target string) *apitest.Response {
	s.t.Helper()
	return s.Do(http.MethodPost, "/ui"+target, "",
		append([]string{"X-Konsul-Form", time.Now().String()}, s.header...)...)
}

func TestFrontendsAgreeOnHealth(t *testing.T) {
	testkit.Long(t)
	// The members: one has no fault, one has a critical check, and one stops.
	const sound, failing, stopping = 0, 1, 2
	native, v1 := frontends.registerNative, frontends.registerConsul
	remote := func(s frontends, name, fields string) { s.remote().registerConsul(name, fields) }
	cases := []struct {
		name     string
		member   int
		register func(s frontends, name, fields string)
		fields   string
		// want holds while all members run, and down after one has stopped.
		want, down health
	}{
		{"native-unchecked", sound, native, ``, passing, passing},
		{"native-passing", sound, native, `,"checks":[{"ttl":"1h","status":"passing"}]`, passing, passing},
		{"native-warning", sound, native, `,"checks":[{"ttl":"1h","status":"warning"}]`, warning, warning},
		{
			"native-critical", sound, native, `,"checks":[{"ttl":"1h"},{"passive":true,"status":"passing"}]`,
			critical, critical,
		},
		{"native-overdue", sound, native, `,"checks":[{"ttl":"1s","status":"passing"}]`, critical, critical},
		{"native-expired", sound, native, `,"ttl":"1s"`, expired, expired},
		{"native-maintenance", sound, native, ``, critical, critical},
		{"native-node-check", failing, native, ``, passing, passing},
		{"native-heartbeats", stopping, native, `,"ttl":"20s"`, passing, passing},
		{"native-silent", stopping, native, `,"ttl":"20s"`, passing, expired},
		{"native-down-warning", stopping, native, `,"checks":[{"ttl":"1h","status":"warning"}]`, warning, warning},

		{"v1-unchecked", sound, v1, ``, passing, passing},
		{"v1-passing", sound, v1, `,"Check":{"TTL":"1h","Status":"passing"}`, passing, passing},
		{"v1-warning", sound, v1, `,"Check":{"TTL":"1h","Status":"warning"}`, warning, warning},
		{"v1-critical", sound, v1, `,"Check":{"TTL":"1h"}`, critical, critical},
		{"v1-overdue", sound, v1, `,"Check":{"TTL":"1s","Status":"passing"}`, critical, critical},
		{"v1-maintenance", sound, v1, ``, critical, critical},
		// As in Consul, an instance that was registered with an agent shares the health of its
		// node.
		{"v1-node-check", failing, v1, ``, critical, critical},
		{"v1-down", stopping, v1, `,"Check":{"TTL":"1h","Status":"passing"}`, passing, critical},

		{"remote-node-check", failing, remote, ``, passing, passing},
		{"remote-maintenance", failing, remote, ``, critical, critical},
		{"remote-down", stopping, remote, `,"Check":{"TTL":"1h","Status":"passing"}`, passing, passing},
	}
	bubble.Test(t, func(t *testing.T) {
		c := clustertest.Started(t, clustertest.Options{})
		var members []frontends
		var catalogs []*reconcile.Runner
		for _, n := range c.Nodes {
			catalogs = append(catalogs, reconcile.Start(n.Store, reconcile.Config{Name: n.ID()}, hclog.NewNullLogger()))
			defer catalogs[len(catalogs)-1].Close()
			members = append(members,
				serveFrontends(t, service.Config{RegistrationWait: time.Minute}, service.NodeOf(n.Store), n.Manager))
		}
		for _, tc := range cases {
			tc.register(members[tc.member], tc.name, tc.fields)
		}
		members[failing].PutJSON("/checks/disk", `{"passive":true}`).Want(200)
		members[failing].form("/services/rotation?enable=true&name=native-maintenance&id=native-maintenance").Want(200)
		members[sound].Put("/v1/agent/service/maintenance/v1-maintenance?enable=true", "").Want(200)
		members[sound].Put("/v1/agent/service/maintenance/remote-maintenance?enable=true", "", forwarded...).Want(200)
		members[sound].Put("/v1/agent/check/register", `{"Name":"disk of one host","TTL":"1h"}`, forwarded...).Want(200)
		sessions := map[string]bool{} // whether each outlives its member
		for body, lives := range map[string]bool{
			`{"TTL":"1h"}`:                       true,
			`{}`:                                 false,
			`{"Node":"konsul-cluster"}`:          false,
			`{"Checks":["service:remote-down"]}`: true,
		} {
			sessions[members[stopping].Put("/v1/session/create", body, forwarded...).Want(200).String("ID")] = lives
		}
		sessions[members[stopping].Put("/v1/session/create", `{"TTL":"1h"}`).Want(200).String("ID")] = false
		members[stopping].retryOn(members[sound])
		time.Sleep(5 * time.Second)
		for _, s := range members {
			for _, tc := range cases {
				s.expect(tc.name, tc.want)
			}
		}

		stopped := c.Nodes[stopping].ID()
		catalogs[stopping].Close()
		c.Nodes[stopping].Stop()
		for range 8 {
			time.Sleep(5 * time.Second)
			members[sound].Put("/services/native-heartbeats/heartbeat", "").Want(200)
		}
		for _, s := range members[:stopping] {
			for _, tc := range cases {
				s.expect(tc.name, tc.down)
			}
		}
		for id, lives := range sessions {
			require.Equal(t, lives, members[sound].shows("/v1/session/list", id))
		}
		var srv dnsRecorder
		members[sound].dns.ServeDNS(&srv, new(dnswire.Msg).SetQuestion("remote-down.service.consul.", dnswire.TypeSRV))
		require.Contains(t, srv.response.String(), " 80 0a010203.addr.dc1.consul.", "the shared node has no address")
		// Fabio drops the instances on a node whose serfHealth is critical.
		require.Equal(t, []string{stopped},
			members[sound].nodesOf("/v1/health/state/critical?filter=CheckID==serfHealth"))
		require.Contains(t, members[sound].nodesOf("/v1/health/state/passing?filter=CheckID==serfHealth"),
			record.SharedNode)
		for _, name := range []string{"remote-down", "native-down-warning"} {
			require.Equal(t, []string{record.SharedNode}, members[sound].nodesOf("/v1/health/checks/"+name))
		}
	})
}

// as returns the frontends for a client with a token.
func (s frontends) as(secret string) frontends {
	s.t.Helper()
	cookie, err := http.ParseSetCookie(
		s.form("/sign-in?secret=" + url.QueryEscape(secret)).Want(200).Header.Get("Set-Cookie"))
	require.NoError(s.t, err)
	s.header = []string{"Authorization", "Bearer " + secret, "Cookie", cookie.Name + "=" + cookie.Value}
	return s
}

// webWrites has the writes of all frontends to the service web, with the health after each.
var webWrites = []struct {
	name                 string
	method, target, body string
	after                health
}{
	{
		"native: register", "PUT", "/services/web",
		`{"address":"10.1.2.3","port":80,"checks":[{"passive":true}]}`, critical,
	},
	{"native: update", "PUT", "/services/web/checks/alive", `{"status":"warning"}`, warning},
	{"native: deregister", "DELETE", "/services/web", "", absent},
	{
		"/v1: register", "PUT", "/v1/agent/service/register",
		`{"Name":"web","Address":"10.1.2.3","Check":{"TTL":"1h"}}`, critical,
	},
	{"/v1: update", "PUT", "/v1/agent/check/warn/alive", "", warning},
	{"/v1: maintenance", "PUT", "/v1/agent/service/maintenance/web?enable=true", "", critical},
	{"/v1: end of maintenance", "PUT", "/v1/agent/service/maintenance/web?enable=false", "", passing},
	{"/v1: deregister", "PUT", "/v1/agent/service/deregister/web", "", absent},
	{"console: maintenance", "POST", "/ui/services/rotation?name=web&id=web&enable=true", "", critical},
	{"console: deregister", "POST", "/ui/services/deregister?name=web&id=web", "", absent},
}

func TestFrontendsAgreeOnPermissions(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name, rules   string
		reads, writes bool
	}{
		{"no permission", `{}`, false, false},
		{"another service", `{"services":{"db":"write"}}`, false, false},
		{"read", `{"services":{"web":"read"}}`, true, false},
		{"read, and write to another service", `{"services":{"web":"read","db":"write"}}`, true, false},
		{"write", `{"services":{"web":"write"}}`, true, true},
	} {
		// DNS has no tokens, so the policy anonymous has the same rules in both variants.
		for variant, withToken := range map[string]bool{"with a token": true, "without a token": false} {
			bubble.Run(t, tc.name+" "+variant, func(t *testing.T) {
				l := apitest.NewLocal(t)
				client := serveFrontends(t, service.Config{ACL: true}, l, nil)
				secret, _ := l.Token(t, `{"services":{"":"write"}}`, 0)
				owner := client.as(secret)
				l.SetPolicy(t, "anonymous", tc.rules)
				if withToken {
					secret, _ = l.Token(t, tc.rules, 0)
					client = client.as(secret)
				}
				for _, w := range webWrites {
					owner.Delete("/services/web", owner.header...)
					owner.registerConsul("web", `,"Check":{"CheckID":"alive","TTL":"1h","Status":"passing"}`)
					a := client.Do(w.method, w.target, w.body,
						append([]string{"X-Konsul-Form", w.name}, client.header...)...)
					time.Sleep(time.Second) // DNS follows a change in the background
					isConsul := strings.HasPrefix(w.target, "/v1/")
					refused := http.StatusForbidden
					if !withToken && !isConsul { // Consul has no 401
						refused = http.StatusUnauthorized
					}
					switch {
					case tc.writes:
						require.Equal(t, 200, a.Status, "%s: %s", w.name, a.Body)
						client.expect("web", w.after)
					case tc.reads:
						require.Equal(t, refused, a.Status, "%s: %s", w.name, a.Body)
						client.expect("web", passing)
					default:
						// These requests name only an id. If the caller may write some service, a
						// hidden instance looks like a missing one.
						byID := isConsul && w.name != "/v1: register"
						if byID && strings.Contains(tc.rules, "write") {
							refused = http.StatusNotFound
						}
						require.Equal(t, refused, a.Status, "%s: %s", w.name, a.Body)
						client.expect("web", absent)
						require.True(t, owner.shows("/v1/health/service/web?passing", instanceAddress), w.name)
					}
				}
			})
		}
	}
}
