package v1_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

// serveConsul returns the native API and /v1 of a node, without a listener.
func serveConsul(cfg apitest.Config, l service.Node) *api.Server {
	cfg.Frontends = []apitest.Frontend{frontendV1}
	return apitest.New(cfg, l, nil)
}

// sendFrom sends a request from an IP address. Without a body it is a GET, and otherwise a PUT.
func sendFrom(s *api.Server, ip, target, body string, header ...string) *httptest.ResponseRecorder {
	r, w := httptest.NewRequest(http.MethodPut, target, strings.NewReader(body)), httptest.NewRecorder()
	if body == "" {
		r.Method = http.MethodGet
	}
	r.RemoteAddr = net.JoinHostPort(ip, "1234")
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	s.ServeHTTP(w, r)
	return w
}

// ofOwnHost has registrations that mean the caller's host, and what an export then has.
var ofOwnHost = []struct{ target, body, want string }{
	{"/v1/agent/service/register", `{"Name":"web"}`, `"address":"$IP"`},
	{"/v1/catalog/register", `{"Node":"konsul-cluster","Address":"h","Service":{"Service":"db"}}`, `"address":"$IP"`},
	{
		"/v1/agent/service/register",
		`{"Name":"web","Address":"h","Check":{"HTTP":"http://u:p@localhost/a?b=localhost","Interval":"1s"}}`,
		`"http://u:p@$HOST/a?b=localhost"`,
	},
	{
		"/v1/agent/check/register", `{"Name":"a","ServiceID":"web","GRPC":"[::1]:1/a:b","Interval":"1s"}`,
		`"$HOST:1/a:b"`,
	},
	{
		"/v1/agent/check/register", `{"Name":"b","TCP":"0.0.0.0:2","Interval":"1s","Notes":"Mine."}`,
		`"Mine. ` + record.LoopbackReplaced,
	},
	{"/services/native", `{"address":"h","port":1,"checks":[{"http":"http://127.0.0.1:3/"}]}`, `"http://$HOST:3/"`},
	{"/checks/c", `{"tcp":"localhost:4"}`, `"$HOST:4"`},
	{"/checks/d", `{"http":"https://localhost:5"}`, `"tls_server_name":"localhost"`},
}

func TestRemoteRegistrationsMeanTheCallersHost(t *testing.T) {
	t.Parallel()
	for ip, host := range map[string]string{"203.0.113.9": "203.0.113.9", "2001:db8::9": "[2001:db8::9]"} {
		s := serveConsul(apitest.Config{}, apitest.NewLocal(t))
		export := func() string { return sendFrom(s, ip, "/export", "").Body.String() }
		for _, c := range ofOwnHost {
			want := strings.NewReplacer("$IP", ip, "$HOST", host).Replace(c.want)
			before := strings.Count(export(), want)
			w := sendFrom(s, ip, c.target, c.body)
			require.Equal(t, 200, w.Code, "%s: %s", c.body, w.Body)
			require.Equal(t, before+1, strings.Count(export(), want), "%s in %s", want, export())
		}
	}
}

func TestRemoteRegistrationsWithoutAKnownHost(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	direct := serveConsul(apitest.Config{}, l)
	behindProxy := serveConsul(apitest.Config{HTTP: api.Config{LocalProxy: true}}, l)
	refused := func(why string, s *api.Server, ip string, header ...string) {
		for _, c := range ofOwnHost {
			w := sendFrom(s, ip, c.target, c.body, header...)
			require.Equal(t, 400, w.Code, "%s from %s: %s", c.body, ip, w.Body)
			require.Regexp(t, why+".*konsul host-agent", w.Body.String())
		}
	}
	before := l.Published()
	refused("header of a proxy", direct, "203.0.113.9", "X-Forwarded-For", "10.7.7.7")
	refused("http.local_proxy", behindProxy, "203.0.113.9")
	refused("cannot connect", direct, "fe80::9%eth0")
	require.Equal(t, before, l.Published())
}

func TestAServiceTokenChecksItsOwnHost(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	s := serveConsul(apitest.Config{Service: service.Config{ACL: true}}, l)
	secret, _ := l.Token(t, `{"services":{"web":"write"}}`, 0)
	for host, want := range map[string]int{"localhost": 200, "203.0.113.10": 403} {
		w := sendFrom(s, "203.0.113.9", "/services/web",
			`{"address":"web.example","port":1,"checks":[{"tcp":"`+host+`:1"}]}`, "X-Konsul-Token", secret)
		require.Equal(t, want, w.Code, "%s: %s", host, w.Body)
	}
}

func TestASecondHostWithAnIDIsLogged(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	s := serveConsul(apitest.Config{Service: service.Config{Logger: hclog.New(&hclog.LoggerOptions{Output: &log})}},
		apitest.NewLocal(t))
	for _, ip := range []string{"203.0.113.9", "203.0.113.9", "203.0.113.10"} {
		require.Equal(t, 200, sendFrom(s, ip, "/v1/agent/service/register", `{"Name":"web"}`).Code)
	}
	require.Equal(t, 1, strings.Count(log.String(), "konsul host-agent"), log.String())
	require.Contains(t, log.String(), "old_address=203.0.113.9 address=203.0.113.10")
}

func TestARunningInstanceKeepsItsID(t *testing.T) {
	t.Parallel()
	const first, second, proxy = "203.0.113.9", "203.0.113.10", "203.0.113.1"
	at := func(address, check string) string {
		return `{"Name":"web","ID":"web-80","Address":"` + address + `","Checks":[` + check + `]}`
	}
	tcp := func(host string) string { return `{"TCP":"` + host + `:80","Interval":"10s"}` }
	own := at("", tcp("localhost"))
	running := []string{first + ":80", "a:80", "db:80"}
	for name, c := range map[string]struct {
		old, from, body string
		header          []string
		replaces        bool
	}{
		"a second host":             {old: own, from: second, body: own},
		"a second host by its name": {old: at("a", tcp("a")), from: second, body: at("b", tcp("b"))},
		"behind a proxy":            {old: own, from: proxy, body: at("b", ""), header: forwarded},
		"a move":                    {old: at("gone", tcp("gone")), from: second, body: own, replaces: true},
		"a move with a dependency": {
			old: at("gone", tcp("db")+","+tcp("gone")), from: second, body: own, replaces: true,
		},
		"the same address": {old: at("a", tcp("a")), from: second, body: at("a", `{"TTL":"1m"}`), replaces: true},
		"the same target":  {old: at("gone", tcp("db")), from: second, body: at("b", tcp("db")), replaces: true},
		"the same host":    {old: own, from: first, body: at("a", tcp("a")), replaces: true},
		"only a TTL":       {old: at("a", `{"TTL":"1m","Status":"passing"}`), from: second, body: own, replaces: true},
	} {
		probe := func(_ context.Context, checks []*record.Check) bool {
			fails := func(c *record.Check) bool { return !slices.Contains(running, c.Target) }
			return !slices.ContainsFunc(checks, fails)
		}
		frontend := func(svc *service.Service) api.Frontend { return v1.Frontend(svc, v1.Config{Probe: probe}) }
		s := apitest.New(apitest.Config{Frontends: []apitest.Frontend{frontend}}, apitest.NewLocal(t), nil)
		register := func() *httptest.ResponseRecorder {
			return sendFrom(s, c.from, "/v1/agent/service/register", c.body, c.header...)
		}
		stored := func() string { return sendFrom(s, first, "/v1/health/service/web", "").Body.String() }
		require.Equal(t, 200, sendFrom(s, first, "/v1/agent/service/register", c.old).Code, name)
		before := stored()
		w := register()
		if !c.replaces {
			require.Equal(t, 400, w.Code, name)
			require.Contains(t, w.Body.String(), "give each instance its own ID", name)
			require.Equal(t, before, stored(), name)
			require.Equal(t, 200, sendFrom(s, c.from, "/v1/agent/service/deregister/web-80", " ").Code, name)
			w = register()
		}
		require.Equal(t, 200, w.Code, "%s: %s", name, w.Body)
		require.NotEqual(t, before, stored(), name)
	}
}
