package v1_test

import (
	"fmt"
	"math"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	v1 "github.com/neogan74/konsul/consul/v1"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
)

func TestRegistrationWithTheAgent(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	body := `{"id":"w1","NAME":"web","tags":["a"],"meta":{"tagged_addresses":"x"},"Port":80,
		"tagged_addresses":{"my_lan":{"address":"10.0.0.7","port":81}},
		"proxy":{"destination_service_name":"db","config":{"a_b":1}},"weights":{"passing":5,"warning":1},
		"checks":[{"ttl":"15.0s"},
		{"http":"http://127.0.0.1:1/","interval":10000000000,"header":{"X-Secret":["s"]}}]}`
	ask(t, s, "PUT", "/v1/agent/service/register", body, 200, "")
	web := decode[object](t, s, "/v1/agent/service/w1")
	if web["Service"] != "web" || web["Address"] != "" ||
		web["TaggedAddresses"].(object)["my_lan"].(object)["Port"] != 81.0 ||
		web["Meta"].(object)["tagged_addresses"] != "x" ||
		web["Proxy"].(object)["DestinationServiceName"] != "db" ||
		web["Proxy"].(object)["Config"].(object)["a_b"] != 1.0 || web["Weights"].(object)["Passing"] != 5.0 {
		t.Errorf("%v", web)
	}
	checks := decode[map[string]object](t, s, "/v1/agent/checks")
	if len(checks) != 2 || checks["service:w1:1"]["Status"] != "critical" || checks["service:w1:2"]["Type"] != "http" {
		t.Errorf("%v", checks)
	}
	a := s.Get("/services/web").Want(200)
	if !strings.Contains(string(a.Body), `"id":"w1","address":"127.0.0.1","port":80`) {
		t.Errorf("the native API: %s", a.Body)
	}
	ask(t, s, "PUT", "/v1/agent/check/pass/service:w1:1?note=fine", "", 200, "")
	before := l.Published()
	ask(t, s, "PUT", "/v1/agent/service/register", body, 200, "") // the same again
	got := decode[map[string]object](t, s, "/v1/agent/checks")["service:w1:1"]
	if got["Status"] != "passing" || got["Output"] != "fine" {
		t.Errorf("a check that was registered again: %v", got)
	}
	if l.Published() != before {
		t.Error("a registration that changes nothing is an entry")
	}
	// now it is another service
	ask(t, s, "PUT", "/v1/agent/service/register?replace-existing-checks=true", `{"ID":"w1","Name":"shop"}`, 200, "")
	ask(t, s, "GET", "/v1/agent/checks", "", 200, "{}")
	ask(t, s, "GET", "/v1/catalog/services", "", 200, `{"consul":[],"shop":[]}`)
	ask(t, s, "PUT", "/v1/agent/service/deregister/w1", "", 200, "")
	ask(t, s, "PUT", "/v1/agent/service/deregister/w1", "", 404,
		`Unknown service ID "w1". Ensure that the service ID is passed, not the service name.`)
	ask(t, s, "GET", "/v1/agent/services", "", 200, "{}")
}

func TestRegistrationsThatAreRefused(t *testing.T) {
	t.Parallel()
	s, _ := startConsul(t)
	for body, want := range map[string]string{
		`{}`: "Missing service name",
		`{`:  "Request decode failed",
		`{"Name":"a","Check":{"TTL":"15s","Status":"fluffy"}}`:            "Invalid check status",
		`{"Name":"a","Check":{"TTL":"nope"}}`:                             "invalid duration",
		`{"Name":"a","Check":{"ScriptArgs":["sh"],"Interval":"10s"}}`:     "Scripts are disabled",
		`{"Name":"a","Check":{"DockerContainerID":"x","Interval":"10s"}}`: "Scripts are disabled",
		`{"Name":"a","Check":{"GRPC":"x/y:1","Interval":"10s"}}`:          "grpc must be host:port",
		`{"Name":"a","Check":{"UDP":"x:1","Interval":"10s"}}`:             "Konsul has no checks",
		`{"Name":"a","Check":{"TCP":"x:1"}}`:                              "Interval",
		`{"Name":"a","Check":{"Name":"c"}}`:                               "must have",
	} {
		a := s.Do("PUT", "/v1/agent/service/register", body)
		if a.Status != 400 || !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: %d %s, want %s", body, a.Status, a.Body, want)
		}
	}
}

// A check keeps only the fields for TLS that apply to its kind. Clients also send the others.
func TestChecksWithTLS(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	const names = `"TLSServerName":"web.example","TLSSkipVerify":true,"Interval":"1s"`
	ask(t, s, "PUT", "/v1/agent/service/register", `{"Name":"web","Checks":[
		{"GRPC":"h:1/a.B","grpc_use_tls":true,`+names+`},
		{"TCP":"h:2","TCPUseTLS":true,`+names+`},
		{"HTTP":"https://h/","GRPCUseTLS":true,`+names+`},
		{"TCP":"h:3","GRPCUseTLS":true,`+names+`}]}`, 200, "")
	const stored = `"tls_server_name":"web.example","tls_skip_verify":true,`
	body := string(s.Get("/services/web/checks").Want(200).Body)
	for _, want := range []string{
		`"grpc":"h:1/a.B","tls":true,` + stored, `"tcp":"h:2","tls":true,` + stored, `"http":"https://h/",` + stored,
		`"tcp":"h:3","interval"`,
	} {
		if !strings.Contains(body, want) {
			t.Errorf("no %s in %s", want, body)
		}
	}
}

func TestBooleanParameters(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	ask(t, s, "PUT", "/v1/agent/service/register", `{"Name":"web","Check":{"TTL":"1m"}}`, 200, "")
	ask(t, s, "PUT", "/v1/agent/service/register?replace-existing-checks=false", `{"Name":"web"}`, 200, "")
	for value, want := range map[string]int{"": 0, "=1": 0, "=True": 0, "=0": 1, "=False": 1, "=false": 1} {
		if got := decode[[]object](t, s, "/v1/health/service/web?passing"+value); len(got) != want {
			t.Errorf("passing%s: %d instances, want %d", value, len(got), want)
		}
	}
	ask(t, s, "GET", "/v1/health/service/web?passing=maybe", "", 400, `Invalid value for passing: "maybe"`)
	ask(t, s, "PUT", "/v1/agent/service/maintenance/web?enable=True", "", 200, "")
}

func TestAgentInfo(t *testing.T) {
	t.Parallel()
	metrics, l := prometheus.NewRegistry(), apitest.NewLocal(t)
	promauto.With(metrics).NewCounterVec(prometheus.CounterOpts{Name: "runs"},
		[]string{"of"}).WithLabelValues("a").Add(2)
	promauto.With(metrics).NewHistogram(prometheus.HistogramOpts{Name: "took"}).Observe(3)
	promauto.With(metrics).NewGauge(prometheus.GaugeOpts{Name: "unknown"}).Set(math.NaN())
	s := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{func(s *service.Service) api.Frontend {
		return v1.Frontend(s, v1.Config{Revision: "abc", DNSDomain: "consul", Gatherer: metrics})
	}}}, l, nil)
	joinMember(t, l, false)
	for _, want := range [][2]string{
		{
			"metrics",
			`"Gauges":[{"Name":"runs","Value":2,"Labels":{"of":"a"}},{"Name":"took_count","Value":1,"Labels":{}},` +
				`{"Name":"took_sum","Value":3,"Labels":{}}]`,
		},
		{"metrics", ` +0000 UTC"`}, {"metrics?format=prometheus", `runs{of="a"} 2`}, {"self", `"Revision":"abc"`},
		{"self", `"DNSDomain":"consul."`},
	} {
		if body := string(s.Get("/v1/agent/" + want[0]).Want(200).Body); !strings.Contains(body, want[1]) {
			t.Errorf("no %s in %s", want[1], body)
		}
	}
}

func TestChecksOfTheAgent(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	l.Apply0(&record.Service{Name: "web", Id: "w", Node: apitest.LocalID,
		Checks: []*record.Check{{Id: "ttl", Kind: record.Check_TTL, Ttl: int64(time.Minute)}}},
		command.Type_TYPE_SERVICE_SET)
	ask(t, s, "PUT", "/v1/agent/check/register", `{"Name":"load","TTL":"15s","Status":"passing"}`, 200, "")
	ask(t, s, "PUT", "/v1/agent/check/register",
		`{"ID":"up","ServiceID":"w","TCP":"127.0.0.1:1","Interval":"10s","DeregisterCriticalServiceAfter":"90m"}`, 200,
		"")
	ask(t, s, "PUT", "/v1/agent/check/register", `{"ID":"up","ServiceID":"none","TTL":"15s"}`, 404,
		`ServiceID "none" does not exist`)
	ask(t, s, "PUT", "/v1/agent/check/warn/load", "", 200, "")
	// a check without a node-local id
	ask(t, s, "PUT", "/v1/agent/check/update/service:w:ttl", `{"Status":"passing","Output":"ok"}`, 200, "")
	ask(t, s, "PUT", "/v1/agent/check/pass/up", "", 500, `CheckID "up" does not have associated TTL`)
	ask(t, s, "PUT", "/v1/agent/check/pass/none", "", 404,
		`Unknown check ID "none". Ensure that the check ID is passed, not the check name.`)
	checks := decode[map[string]object](t, s, "/v1/agent/checks?filter=Status!=passing")
	if len(checks) != 2 || checks["load"]["Status"] != "warning" || checks["up"]["ServiceName"] != "web" {
		t.Errorf("%v", checks)
	}
	l.Advance(20 * time.Second)
	if got := decode[map[string]object](t, s, "/v1/agent/checks")["load"]; got["Status"] != "critical" {
		t.Errorf("a check that was not updated in time: %v", got)
	}
	for _, id := range []string{"load", "up", "service:w:ttl"} {
		ask(t, s, "PUT", "/v1/agent/check/deregister/"+id, "", 200, "")
	}
	ask(t, s, "GET", "/v1/agent/checks", "", 200, "{}")
	ask(t, s, "PUT", "/v1/agent/check/deregister/load", "", 404,
		`Unknown check ID "load". Ensure that the check ID is passed, not the check name.`)
}

func TestMaintenanceAndHealthOfTheAgent(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	health := func(target string, status int, want string) {
		t.Helper()
		a := s.Get("/v1/agent/health/service/" + target)
		if a.Status != status || !strings.Contains(string(a.Body), want) {
			t.Errorf("%s: %d %s, want %d %s", target, a.Status, a.Body, status, want)
		}
	}
	ask(t, s, "PUT", "/v1/agent/service/register", `{"Name":"web","Check":{"TTL":"1m"}}`, 200, "")
	health("id/none", 404, "null")
	health("name/none", 404, "[]")
	health("id/web", 503, `{"AggregatedStatus":"critical","Service":{"ID":"web"`)
	ask(t, s, "PUT", "/v1/agent/check/warn/service:web", "", 200, "")
	health("name/web", 429, `[{"AggregatedStatus":"warning"`)
	ask(t, s, "PUT", "/v1/agent/check/pass/service:web", "", 200, "")
	health("name/web?format=text", 200, `passing`)
	ask(t, s, "PUT", "/v1/agent/service/maintenance/web", "", 400, "Missing value for enable")
	ask(t, s, "PUT", "/v1/agent/service/maintenance/web?enable=true&reason=broken", "", 200, "")
	health("id/web", 503, `"AggregatedStatus":"maintenance"`)
	got := decode[map[string]object](t, s, "/v1/agent/checks")["_service_maintenance:web"]
	if got["Notes"] != "broken" || got["Status"] != "critical" {
		t.Errorf("%v", got)
	}
	ask(t, s, "GET", "/v1/health/service/web?passing", "", 200, "[]")
	ask(t, s, "PUT", "/v1/agent/service/maintenance/web?enable=false", "", 200, "")
	ask(t, s, "PUT", "/v1/agent/maintenance?enable=true", "", 200, "")
	health("id/web", 503, `"AggregatedStatus":"maintenance"`)
	ask(t, s, "PUT", "/v1/agent/maintenance?enable=false", "", 200, "")
	health("id/web", 200, `"AggregatedStatus":"passing"`)
}

func TestHashOfAService(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := startConsul(t)
		joinMember(t, l, false)
		ask(t, s, "PUT", "/v1/agent/service/register", `{"Name":"web","Port":80}`, 200, "")
		first := s.Get("/v1/agent/service/web")
		hash := first.Header.Get("X-Consul-ContentHash")
		if hash == "" || !strings.Contains(string(first.Body), `"ContentHash":"`+hash+`"`) {
			t.Fatalf("%v %s", first.Header, first.Body)
		}
		again := s.Get("/v1/agent/service/web?wait=20ms&hash=" + hash)
		if again.Header.Get("X-Consul-ContentHash") != hash {
			t.Errorf("%v", again.Header)
		}
		response := make(chan *apitest.Response)
		go func() { response <- s.Get("/v1/agent/service/web?wait=10s&hash=" + hash) }()
		synctest.Wait()
		ask(t, s, "PUT", "/v1/agent/service/register", `{"Name":"other","Port":80}`, 200, "")
		ask(t, s, "PUT", "/v1/agent/service/register", `{"Name":"web","Port":81}`, 200, "")
		changed := time.Now()
		a := <-response
		if time.Since(changed) > 0 || a.Header.Get("X-Consul-ContentHash") == hash ||
			!strings.Contains(string(a.Body), `"Port":81`) {
			t.Errorf("%v %s", a.Header, a.Body)
		}
	})
}

func TestRegistrationWithTheCatalog(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	node := `"Node":"foo","ID":"e0155642-135d-4739-9853-a1ee6c9f945b","Address":"127.0.0.2",` +
		`"TaggedAddresses":{"lan":"127.0.0.2"},"NodeMeta":{"os":"linux"}`
	ask(t, s, "PUT", "/v1/catalog/register", `{`+node+`,"Service":{"ID":"r1","Service":"redis","Port":8000},
		"Check":{"CheckID":"alive","Status":"passing","Definition":{"TCP":"1.1.1.1:1","Interval":"5s"}},
		"Checks":[{"CheckID":"r1:up","ServiceID":"r1","Status":"warning","Output":"slow"}]}`, 200, "true")
	got := decode[[]object](t, s, "/v1/health/node/foo")
	if ids(got, "CheckID") != "alive r1:up" || got[0]["Type"] != "tcp" || got[1]["Output"] != "slow" {
		t.Errorf("%v", got)
	}
	// The same id on another node, of the same service.
	ask(t, s, "PUT", "/v1/agent/service/register", `{"ID":"r1","Name":"redis"}`, 200, "")
	got = decode[[]object](t, s, "/v1/catalog/service/redis")
	if ids(got, "ServiceID") != "r1 r1" || ids(got, "Node") != "foo one" {
		t.Errorf("%v", got)
	}
	before := l.Published()
	ask(t, s, "PUT", "/v1/catalog/register",
		`{"Node":"foo","SkipNodeUpdate":true,"Check":{"CheckID":"r1:up","ServiceID":"r1","Status":"warning",`+
			`"Output":"slow"}}`, 200, "true")
	if l.Published() != before {
		t.Error("a registration that changes nothing is an entry")
	}
	ask(t, s, "PUT", "/v1/catalog/register",
		`{"Node":"foo","SkipNodeUpdate":true,"Check":{"CheckID":"r1:up","ServiceID":"r1","Status":"critical"}}`, 200,
		"true")
	if got := decode[[]object](t, s, "/v1/health/state/critical"); ids(got, "CheckID") != "r1:up" {
		t.Errorf("%v", got)
	}
	ask(t, s, "PUT", "/v1/catalog/deregister", `{"Node":"foo","ServiceID":"r1"}`, 200, "true")
	ask(t, s, "PUT", "/v1/catalog/deregister", `{"Node":"foo","CheckID":"r1:up"}`, 200, "true")
	if got := decode[[]object](t, s, "/v1/catalog/service/redis"); ids(got, "Node") != "one" {
		t.Errorf("%v", got)
	}
	for i := range 150 { // more than fit in one entry
		l.Apply0(&record.Service{Name: "many", Id: fmt.Sprint(i), Node: "foo"}, command.Type_TYPE_SERVICE_SET)
	}
	ask(t, s, "PUT", "/v1/catalog/deregister", `{"Node":"foo"}`, 200, "true")
	ask(t, s, "GET", "/v1/catalog/node/foo", "", 200, "null")
	ask(t, s, "GET", "/v1/catalog/services", "", 200, `{"consul":[],"redis":[]}`)
	ask(t, s, "PUT", "/v1/catalog/register", `{"Node":"foo"}`, 400, "Must provide node and address")
	ask(t, s, "PUT", "/v1/catalog/register", `{"Node":"foo","SkipNodeUpdate":true}`, 200, "true")
	if got := decode[[]object](t, s, "/v1/catalog/nodes"); ids(got, "Node") != "foo one" {
		t.Errorf("%v", got)
	}
}

// Patroni, for example, registers its instances as CLUSTER/MEMBER, and does not encode the slash in
// paths.
func TestIDsWithSlashes(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	status := func(check, want string) {
		t.Helper()
		got := decode[map[string]object](t, s, "/v1/agent/checks")[check]
		if fmt.Sprint(got["Status"], " ", got["Output"]) != want {
			t.Errorf("check %s: %v, want %s", check, got, want)
		}
	}
	// Joined by slashes, the ids of both checks would be pg/a/b/c.
	s.Put("/v1/agent/service/register", `{"Name":"pg","ID":"a","Check":{"CheckID":"b/c","TTL":"1h"}}`).Want(200)
	s.Put("/v1/agent/service/register", `{"Name":"pg","ID":"a/b","Check":{"CheckID":"c","TTL":"10s"}}`).Want(200)
	s.Put("/v1/agent/check/register", `{"Name":"disk /var/100%","TTL":"10s"}`).Want(200)
	for _, target := range []string{"c", "b/c?note=1", "b%2Fc?note=2", "disk%20/var/100%25"} {
		s.Put("/v1/agent/check/pass/"+target, "").Want(200)
	}
	s.Put("/v1/session/create", `{"ServiceChecks":[{"ID":"b/c"}]}`).Want(200)
	l.Advance(20 * time.Second)
	status("b/c", "passing 2")
	status("c", "critical TTL expired")
	status("disk /var/100%", "critical TTL expired")
	l.Advance(2 * time.Hour)
	status("b/c", "critical TTL expired")

	wantInBody(t, s.Get("/v1/agent/service/a/b").Want(200), `"ID":"a/b"`)
	s.Put("/v1/agent/service/maintenance/a/b?enable=true", "").Want(200)
	s.Get("/v1/agent/health/service/id/a/b").Want(503)
	s.Get("/v1/agent/service/deregister/a/b").Want(405)
	s.PutJSON("/services/pg/checks/b%2Fc?id=a", `{"status":"passing"}`).Want(200)
	watch := s.Watch("/watch?service=pg")
	s.Put("/v1/agent/service/deregister/a/b", "").Want(200)
	if f := watch.Next(); f.Event != "delete" || !strings.Contains(f.Data, `"id":"a/b"`) {
		t.Errorf("%+v", f)
	}
	status("b/c", "passing ")
	s.Put("/v1/agent/service/register", `{"Name":"p/g"}`).Want(400)
}

func TestChecksKeepConsulsRules(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	s.Put("/v1/agent/service/register",
		`{"Name":"a","Check":{"HTTP":"http://[127.0.0.1]:9/health","Interval":"1s","Timeout":"3s",`+
			`"DeregisterCriticalServiceAfter":"5s"}}`).Want(200)
	v, err := l.ViewAt(l.Published())
	require.NoError(t, err)
	defer v.Close()
	stored, err := v.Instance("a", "a")
	require.NoError(t, err)
	require.Equal(t, "http://127.0.0.1:9/health", stored.Checks[0].Target)
	require.EqualValues(t, 3*time.Second, stored.Checks[0].Timeout)
	require.EqualValues(t, time.Minute, stored.Checks[0].DeregisterAfter)

	other, _ := startConsul(t)
	other.Post("/import", string(s.Get("/export").Want(200).Body)).Want(200)
}

// The native API allows several instances and checks with one node-local id.
func TestTheAgentListsAnIDOnce(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	for _, name := range []string{"web", "api"} {
		l.Apply0(&record.Service{Name: name, Id: "w", Node: apitest.LocalID,
			Checks: []*record.Check{{Id: "ttl", Kind: record.Check_TTL, Ttl: int64(time.Minute)}}},
			command.Type_TYPE_SERVICE_SET)
	}
	if body := string(s.Get("/v1/agent/checks").Body); strings.Count(body, `"CheckID"`) != 1 {
		t.Errorf("checks: %s", body)
	}
	body := string(s.Get("/v1/agent/services").Body)
	if strings.Count(body, `"Service":"web"`) != 1 || strings.Contains(body, `"api"`) {
		t.Errorf("the list must have the oldest instance, like /v1/agent/service/w: %s", body)
	}
}
