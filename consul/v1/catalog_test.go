package v1_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// joinMember makes the node a member with a name, as the leader does.
func joinMember(t *testing.T, l *apitest.Local, lost bool) {
	t.Helper()
	l.Apply0(&record.Node{
		Id:      apitest.LocalID,
		Name:    "one",
		Address: "127.0.0.1",
		Uuid:    "6e6f6465-0000-4000-8000-000000000001",
		Member:  true,
		Lost:    lost,
		Meta:    []*record.Pair{{Key: "rack", Value: "r1"}},
	}, command.Type_TYPE_NODE_SET)
}

func TestMembersAreNodes(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	ask(t, s, "GET", "/v1/catalog/nodes", "", 200, "[]")
	joinMember(t, l, false)
	nodes := decode[[]object](t, s, "/v1/catalog/nodes?node-meta=rack:r1")
	if len(nodes) != 1 || nodes[0]["Node"] != "one" || nodes[0]["Datacenter"] != "dc1" ||
		nodes[0]["TaggedAddresses"].(object)["wan_ipv4"] != "127.0.0.1" ||
		nodes[0]["Meta"].(object)["consul-version"] != "1.21.0" {
		t.Errorf("%v", nodes)
	}
	ask(t, s, "GET", "/v1/catalog/nodes?node-meta=rack:r2", "", 200, "[]")
	self := decode[map[string]object](t, s, "/v1/agent/self")
	if self["Config"]["NodeName"] != "one" || self["Config"]["Version"] != "1.21.0" ||
		self["Member"]["Status"] != 1.0 || self["Stats"]["raft"].(object)["state"] != "leader" {
		t.Errorf("%v", self)
	}
	a := s.Get("/v1/health/node/one")
	if !strings.Contains(string(a.Body), `"CheckID":"serfHealth","Name":"Serf Health Status","Status":"passing"`) {
		t.Errorf("%s", a.Body)
	}
	joinMember(t, l, true)
	if a := s.Get("/v1/health/node/one"); !strings.Contains(string(a.Body), `"Status":"critical"`) {
		t.Errorf("a lost member: %s", a.Body)
	}
	if members := decode[[]object](t, s, "/v1/agent/members"); len(members) != 1 || members[0]["Status"] != 4.0 {
		t.Errorf("%v", members)
	}
	ask(t, s, "GET", "/v1/health/node/none", "", 200, "[]")
}

// populate registers instances through the native API: web on the shared node with two instances,
// one of which warns, and db on a node that no member is.
func populate(t *testing.T, s *apitest.Server, l *apitest.Local) {
	t.Helper()
	joinMember(t, l, false)
	s.PutJSON("/services/web",
		`{"id":"w1","address":"10.0.0.1","port":80,"tags":["v1","blue"],"meta":{"zone":"a"},`+
			`"checks":[{"ttl":"1m","status":"passing"}]}`).Want(200)
	s.PutJSON("/services/web",
		`{"id":"w2","address":"10.0.0.2","port":81,"tags":["v2"],`+
			`"checks":[{"id":"load","ttl":"1m","status":"warning"}]}`).Want(200)
	l.Apply0(&record.Node{Id: "far", Name: "far", Address: "10.9.9.9"}, command.Type_TYPE_NODE_SET)
	l.Apply0(&record.Service{
		Name:            "db",
		Id:              "d1@far",
		Node:            "far",
		Address:         "10.9.9.9",
		Port:            5432,
		LocalId:         "d1",
		DependsOnNode:   true,
		InheritsAddress: true,
		Weights:         &record.Weights{Passing: 3, Warning: 1},
		Extra:           []byte(`{"Proxy":{"Mode":"direct"}}`),
		Checks: []*record.Check{
			{
				Id:         "alive",
				Kind:       record.Check_PASSIVE,
				Status:     record.Status_PASSING,
				NodeScoped: true,
				Notes:      "by hand",
				Extra:      []byte(`{"Type":"tcp","Definition":{"TCP":"db:5432","Interval":"10s"}}`),
			},
		},
	}, command.Type_TYPE_SERVICE_SET)
}

func ids(all []object, path ...string) string {
	var out []string
	for _, o := range all {
		var v any = o
		for _, name := range path {
			v = v.(object)[name]
		}
		out = append(out, v.(string))
	}
	return strings.Join(out, " ")
}

func TestConsulServices(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	populate(t, s, l)
	ask(t, s, "GET", "/v1/catalog/datacenters", "", 200, `["dc1"]`)
	ask(t, s, "GET", "/v1/catalog/services", "", 200, `{"consul":[],"db":[],"web":["blue","v1","v2"]}`)
	ask(t, s, "GET", "/v1/catalog/services?node-meta=rack:r2", "", 200, `{}`)
	ask(t, s, "GET", "/v1/catalog/service/none", "", 200, `[]`)
	ask(t, s, "GET", "/v1/catalog/node/none", "", 200, `null`)
	ask(t, s, "GET", "/v1/catalog/node-services/none", "", 200, `{"Node":null,"Services":[]}`)
	db := decode[[]object](t, s, "/v1/catalog/service/db")
	if len(db) != 1 || db[0]["ServiceID"] != "d1" || db[0]["ServiceAddress"] != "" || db[0]["Address"] != "10.9.9.9" ||
		db[0]["ServiceProxy"].(object)["Mode"] != "direct" {
		t.Errorf("%v", db)
	}
	for target, want := range map[string]string{
		"/v1/catalog/service/web":                            "w1 w2",
		"/v1/catalog/service/web?tag=v1&tag=blue":            "w1",
		"/v1/catalog/service/web?tag=v1&tag=v2":              "",
		"/v1/catalog/service/web?filter=ServicePort==81":     "w2",
		"/v1/catalog/service/web?filter=ServiceMeta.zone==a": "w1",
		"/v1/catalog/service/web?filter=v2+in+ServiceTags":   "w2",
		"/v1/catalog/service/consul":                         "consul",
	} {
		if got := ids(decode[[]object](t, s, target), "ServiceID"); got != want {
			t.Errorf("%s: %q, want %q", target, got, want)
		}
	}
	node := decode[struct {
		Node     object
		Services map[string]object
	}](t, s, "/v1/catalog/node/konsul-cluster?filter=Port!=80")
	if node.Node["Node"] != "konsul-cluster" || len(node.Services) != 1 || node.Services["w2"]["Port"] != 81.0 {
		t.Errorf("%v", node)
	}
	a := s.Get("/v1/catalog/service/web?filter=Port===")
	if a.Status != 400 || !strings.Contains(string(a.Body), "boolean expression") {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	if a := s.Get("/v1/catalog/service/web?filter=ServicePost==80"); a.Status != 400 {
		t.Errorf("a filter with a name that no element has: %d %s", a.Status, a.Body)
	}
}

// entry is an element of /v1/health/service.
type entry struct {
	Node, Service object
	Checks        []object
}

func TestConsulHealth(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	populate(t, s, l)
	web := decode[[]entry](t, s, "/v1/health/service/web")
	if len(web) != 2 || web[1].Service["ID"] != "w2" || web[1].Node["Node"] != "konsul-cluster" ||
		ids(web[1].Checks, "CheckID") != "service:w2:load" {
		t.Errorf("%v", web)
	}
	web = decode[[]entry](t, s, "/v1/health/service/web?passing")
	if len(web) != 1 || web[0].Service["ID"] != "w1" {
		t.Errorf("passing: %v", web)
	}
	web = decode[[]entry](t, s, "/v1/health/service/web?near=far&filter=Service.Port==81")
	if len(web) != 1 {
		t.Errorf("filter: %v", web)
	}
	for target, want := range map[string]string{
		"/v1/health/checks/web":                        "service:w1:ttl service:w2:load",
		"/v1/health/checks/web?filter=Status==warning": "service:w2:load",
		"/v1/health/node/far":                          "alive",
		"/v1/health/node/konsul-cluster":               "serfHealth service:w1:ttl service:w2:load",
		"/v1/health/state/any": "serfHealth serfHealth alive service:w1:ttl " +
			"service:w2:load",
		"/v1/health/state/warning":                                    "service:w2:load",
		"/v1/health/state/critical":                                   "",
		"/v1/health/state/passing?node-meta=rack:r1":                  "serfHealth",
		"/v1/health/node/konsul-cluster?filter=ServiceName+==+%60%60": "serfHealth",
	} {
		if got := ids(decode[[]object](t, s, target), "CheckID"); got != want {
			t.Errorf("%s: %q, want %q", target, got, want)
		}
	}
	alive := decode[[]object](t, s, "/v1/health/checks/db")[0]
	if alive["Notes"] != "by hand" || alive["Type"] != "tcp" || alive["Definition"].(object)["Interval"] != "10s" ||
		alive["ServiceID"] != "d1" {
		t.Errorf("%v", alive)
	}
	joinMember(t, l, true)
	web = decode[[]entry](t, s, "/v1/health/service/web?passing")
	if len(web) != 1 {
		t.Errorf("passing native instances on a lost member: %v", web)
	}
	ask(t, s, "GET", "/v1/health/state/well", "", 400,
		`Invalid state "well": must be any, passing, warning or critical`)
}

// Blocking queries about a service also end when its node changes.
func TestBlockingOnServices(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := startConsul(t)
		populate(t, s, l)
		s.Put("/v1/agent/service/register", `{"Name":"web","ID":"on the member"}`).Want(200)
		for _, c := range []struct {
			name, target string
			change       func()
		}{
			{"an instance", "/v1/health/service/web", func() { s.Delete("/services/web?id=w1").Want(200) }},
			{
				"a check", "/v1/health/state/any",
				func() { s.PutJSON("/services/web/checks/load?id=w2", `{"status":"critical"}`).Want(200) },
			},
			{"a member", "/v1/health/service/web?passing", func() { joinMember(t, l, true) }},
			{
				"a check of a node", "/v1/health/service/web",
				func() { s.PutJSON("/checks/disk", `{"ttl":"1m"}`).Want(200) },
			},
			{
				"a node", "/v1/catalog/nodes",
				func() { l.Apply0(&command.NodeDelete{Id: "far"}, command.Type_TYPE_NODE_DELETE) },
			},
		} {
			t.Log(c.name)
			at := consulIndex(t, s.Get(c.target))
			response := make(chan *apitest.Response)
			separator := "?"
			if strings.Contains(c.target, "?") {
				separator = "&"
			}
			go func() { response <- s.Get(fmt.Sprintf("%s%sindex=%d&wait=10s", c.target, separator, at)) }()
			synctest.Wait()
			c.change()
			changed := time.Now()
			if got := consulIndex(t, <-response); time.Since(changed) > 0 || got <= at {
				t.Errorf("index %d after %d", got, at)
			}
		}
	})
}

func BenchmarkConsulHealthService(b *testing.B) {
	l := apitest.NewLocal(b)
	h := apitest.New(apitest.Config{Frontends: withV1}, l, &apitest.Cluster{}).HTTPServer().Handler
	for i := range 3 {
		id := fmt.Sprint("node", i)
		l.Apply0(&record.Node{Id: id, Name: id, Address: "10.0.0.1", Member: true}, command.Type_TYPE_NODE_SET)
	}
	for i := range 10 {
		l.Apply0(&record.Service{
			Name:    "web",
			Id:      fmt.Sprint("web", i),
			Node:    fmt.Sprint("node", i%3),
			Address: "10.0.0.1",
			Port:    80,
			Tags:    []string{"v1"},
			Checks: []*record.Check{
				{Id: "ttl", Kind: record.Check_TTL, Ttl: int64(time.Minute), Status: record.Status_PASSING},
			},
		}, command.Type_TYPE_SERVICE_SET)
	}
	r := httptest.NewRequest(http.MethodGet, "/v1/health/service/web?passing", nil)
	b.ReportAllocs()
	for b.Loop() {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != 200 || w.Body.Len() < 1000 {
			b.Fatalf("%d %s", w.Code, w.Body)
		}
	}
}
