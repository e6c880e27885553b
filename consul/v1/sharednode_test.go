package v1_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

// forwarded makes a request over loopback that of a remote caller.
var forwarded = []string{"X-Forwarded-For", "10.7.7.7"}

// remote returns the frontends for a client on another machine.
func (s frontends) remote() frontends {
	s.header = slices.Concat(s.header, forwarded)
	return s
}

// nodesOf returns the field Node of each element of a list.
func (s frontends) nodesOf(target string) (nodes []string) {
	var all []struct{ Node string }
	apitest.Parse(s.t, s.Get(target).Want(200).Body, &all)
	for _, element := range all {
		nodes = append(nodes, element.Node)
	}
	return nodes
}

// retryOn repeats writes with their idempotency keys on another member, after a later write has
// undone them.
func (s frontends) retryOn(other frontends) {
	for i, w := range []struct{ target, body, undo, list string }{
		{"/checks/again", `{"tcp":"h:1"}`, "/v1/agent/check/deregister/again", "/checks"},
		{
			"/v1/agent/service/register", `{"Address":"h","Name":"again"}`,
			"/v1/agent/service/deregister/again", "/services",
		},
		{"/v1/event/fire/again", "", "", "/v1/event/list"},
	} {
		for j, caller := range [][]string{nil, forwarded} {
			header := append([]string{"Idempotency-Key", fmt.Sprint("retry-", i, j)}, caller...)
			first := s.PutJSON(w.target, w.body, header...).Want(200)
			if w.undo != "" {
				s.Put(w.undo, "", caller...).Want(200)
			}
			before := other.Get(w.list).Want(200).Body
			require.Equal(s.t, first.Index(), other.PutJSON(w.target, w.body, header...).Want(200).Index(), w.target)
			require.Equal(s.t, string(before), string(other.Get(w.list).Body), w.target)
			other.PutJSON(w.target, w.body+" ", header...).Want(400)
		}
	}
}

func TestWhichCallersAreRemote(t *testing.T) {
	t.Parallel()
	l := apitest.NewLocal(t)
	direct := apitest.New(apitest.Config{}, l, nil)
	behindProxy := apitest.New(apitest.Config{HTTP: api.Config{LocalProxy: true}}, l, nil)
	for _, c := range []struct {
		server     *api.Server
		from, want string
	}{
		{direct, "127.0.0.1", apitest.LocalID}, {direct, "[::1]", apitest.LocalID},
		{direct, ownAddress(t), apitest.LocalID},
		{direct, "203.0.113.9", record.SharedNode}, {behindProxy, "127.0.0.1", record.SharedNode},
	} {
		r := httptest.NewRequest(http.MethodPut, "/checks/c", strings.NewReader(`{"ttl":"1m"}`))
		w := httptest.NewRecorder()
		r.RemoteAddr = c.from + ":1234"
		c.server.ServeHTTP(w, r)
		require.Contains(t, w.Body.String(), `"node":"`+c.want+`"`, c.from)
	}
	for server, want := range map[*api.Server]int{direct: http.StatusCreated, behindProxy: http.StatusForbidden} {
		apitest.Serve(t, server).Post("/acl/bootstrap", "").Want(want)
	}
}

// ownAddress returns the last IPv4 address of this machine's interfaces.
func ownAddress(t *testing.T) (address string) {
	t.Helper()
	all, err := net.InterfaceAddrs()
	require.NoError(t, err)
	for _, a := range all {
		if own, ok := a.(*net.IPNet); ok && own.IP.To4() != nil {
			address = own.IP.String()
		}
	}
	return address
}

func TestTheAgentOfRemoteCallers(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	get := func(target string) string { return string(s.Get(target, forwarded...).Want(200).Body) }
	require.NotContains(t, get("/v1/catalog/nodes"), record.SharedNode)
	require.Contains(t, get("/v1/agent/self"), `"NodeName":"konsul-cluster"`)
	s.PutAll([]string{
		`/v1/agent/service/register {"Name":"web","Address":"h","Checks":[{"TTL":"1m"},` +
			`{"TCP":"h:1","Interval":"1s","Status":"passing"}]}`,
		`/v1/agent/check/pass/service:web:1`,
		`/v1/agent/check/register {"Name":"disk","TCP":"h:1","Interval":"1s"}`,
		`/v1/catalog/register {"Node":"Konsul-Cluster","Address":"10.6.6.6","NodeMeta":{"taken":"over"}}`,
	}, forwarded...)
	for _, target := range []string{
		"services", "service/web", "checks", "health/service/id/web", "health/service/name/web",
	} {
		require.Contains(t, get("/v1/agent/"+target), `"web"`, target)
		require.False(t, responseHas(t, s, "/v1/agent/"+target, `"web"`), "the member has %s", target)
	}
	require.NotContains(t, get("/v1/catalog/node/konsul-cluster"), "10.6.6.6")

	for target, body := range map[string]string{
		"/v1/catalog/deregister":     `{"Node":"konsul-cluster"}`,
		"/v1/agent/check/register":   `{"Name":"serfHealth","TTL":"1m"}`,
		"/v1/agent/service/register": `{"Address":"h","Name":"db","Check":{"CheckID":"_node_maintenance","TTL":"1m"}}`,
		"/v1/catalog/register":       `{"Node":"other","Address":"h","ID":"` + record.Shared().Uuid + `"}`,
	} {
		s.Put(target, body, forwarded...).Want(400)
	}

	to := startMember(t, service.Config{})
	to.Post("/import", get("/export")).Want(200)
	require.Equal(t, get("/export"), string(to.Get("/export").Body))
	require.True(t, responseHas(t, to, "/v1/health/node/konsul-cluster", `"disk"`) &&
		responseHas(t, to, "/v1/health/node/konsul-cluster", `"web"`))
}

func TestPermissionsOnTheSharedNode(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{ACL: true})
	as := func(rules string) []string {
		secret, _ := s.Node.Token(t, rules, 0)
		return append([]string{"Authorization", "Bearer " + secret}, forwarded...)
	}
	web, checks := as(`{"services":{"web":"write"}}`), as(`{"services":{"db":"write"},"checks":"write"}`)
	s.Put("/v1/agent/service/register", `{"Name":"web","Address":"h"}`, web...).Want(200)
	s.Put("/v1/agent/service/register", `{"Address":"h","Name":"db","ID":"web"}`, checks...).Want(403)
	for target, body := range map[string]string{
		"/v1/agent/check/register": `{"Name":"_node_maintenance","TTL":"1m"}`,
		"/v1/catalog/register": `{"Node":"KONSUL-cluster","Address":"h",` +
			`"Check":{"CheckID":"_node_maintenance"}}`,
		"/checks/_node_maintenance": `{"passive":true}`,
	} {
		s.PutJSON(target, body, checks...).Want(403)
	}
	require.Contains(t, string(s.Get("/v1/health/service/web?passing", web...).Body), `"web"`)
	operator := as(`{"checks":"write","cluster":"write"}`)
	s.PutJSON("/checks/_node_maintenance", `{"passive":true}`, operator...).Want(200)
	s.Put("/v1/agent/maintenance?enable=false", "", checks...).Want(403)
	s.Delete("/checks/_node_maintenance?node=Konsul-Cluster", checks...).Want(403)
	s.PutJSON("/checks/_node_maintenance/status", `{"status":"passing"}`, checks...).Want(403)
	require.JSONEq(t, "[]", string(s.Get("/v1/health/service/web?passing", web...).Body))
	s.Put("/v1/agent/maintenance?enable=false", "", operator...).Want(200)
	require.Contains(t, string(s.Get("/v1/health/service/web?passing", web...).Body), `"web"`)
}

// `consul maint -enable` means the caller's own host.
func TestARemoteCallerCannotPutTheOthersIntoMaintenance(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	s.Put("/v1/agent/service/register", `{"Name":"web","Address":"h"}`, forwarded...).Want(200)
	wantInBody(t, s.Put("/v1/agent/maintenance?enable=true", "", forwarded...).Want(400), "service/maintenance/ID")
	require.True(t, responseHas(t, s, "/v1/health/service/web?passing", `"web"`))
}

// The shared node has one set of ids, but the native API has one for each service.
func TestIDsOfOtherServicesOnTheSharedNode(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	for _, name := range []string{"web", "db", "db"} {
		s.PutJSON("/services/"+name, `{"id":"host1","address":"h","port":1}`).Want(200)
	}
	s.Put("/v1/agent/service/register", `{"Address":"h","Name":"cache","ID":"host1"}`, forwarded...).Want(400)
	s.Put("/v1/catalog/register",
		`{"Node":"konsul-cluster","Address":"h","Service":{"Service":"cache","ID":"host1"}}`).Want(400)
	require.True(t, responseHas(t, s, "/v1/catalog/service/web", `"ServiceID":"host1"`))
	require.True(t, responseHas(t, s, "/v1/catalog/service/db", `"ServiceID":"host1@db"`),
		"Fabio joins checks by the node and this id")

	s.Delete("/services/web").Want(200)
	s.PutJSON("/services/db", `{"id":"host1","address":"h","port":2}`).Want(200)
	require.True(t, responseHas(t, s, "/v1/catalog/service/db", `"ServiceID":"host1@db"`), "the id stays")
	s.Put("/v1/agent/service/register", `{"Address":"h","Name":"db","ID":"host1"}`, forwarded...).Want(200)
	s.Put("/v1/agent/service/deregister/host1", "", forwarded...).Want(200)
}

// An instance that lost its check to another host would pass for ever.
func TestHostsWithTheSameIDOfACheck(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{})
	s.PutAll([]string{
		`/v1/agent/service/register {"Address":"h","Name":"web","ID":"a","Check":{"CheckID":"http","TCP":"a:1",` +
			`"Interval":"1s"}}`,
		`/v1/agent/service/register {"Address":"h","Name":"web","ID":"b","Check":{"CheckID":"http","TCP":"b:1",` +
			`"Interval":"1s"}}`,
	}, forwarded...)
	require.JSONEq(t, "[]", string(s.Get("/v1/health/service/web?passing").Body))
}

func TestATokenTakesNoChecksOfOthers(t *testing.T) {
	t.Parallel()
	s := startMember(t, service.Config{ACL: true})
	as := func(rules string) []string {
		secret, _ := s.Node.Token(t, rules, 0)
		return append([]string{"Authorization", "Bearer " + secret}, forwarded...)
	}
	web := as(`{"services":{"web":"write"}}`)
	db := as(`{"services":{"db":"write"}}`)
	checks := as(`{"checks":"write","services":{"x":"write"}}`)
	s.Put("/v1/agent/check/register", `{"Name":"disk","TTL":"1m"}`, checks...).Want(200)
	s.Put("/v1/agent/service/register", `{"Name":"db","Address":"h","Check":{"TCP":"h:1","Interval":"1s"}}`,
		db...).Want(200)
	s.Put("/v1/agent/service/register", `{"Name":"web","Address":"h"}`, web...).Want(200)
	for _, id := range []string{"disk", "service:db", "_service_maintenance:db"} {
		for target, body := range map[string]string{
			"/v1/agent/check/register": `{"ID":"` + id + `","ServiceID":"web","TCP":"h:1","Interval":"1s"}`,
			"/v1/catalog/register": `{"Node":"konsul-cluster","Address":"h","Check":{"CheckID":"` + id +
				`","ServiceID":"web"}}`,
		} {
			if a := s.Put(target, body, web...); a.Status != 403 {
				t.Errorf("%s: %d %s", body, a.Status, a.Body)
			}
		}
	}
	s.Put("/v1/agent/service/maintenance/web?enable=true", "", web...).Want(200)
	// A critical check with this id would end the sessions of all remote callers.
	s.Put("/v1/agent/check/register", `{"Name":"konsul:node-exists","TTL":"1m"}`, checks...).Want(400)
}
