package v1_test

import (
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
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
