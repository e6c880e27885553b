package v1_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

func TestAFullRegistry(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	populate(t, s, l)
	big := `{"id":"a","address":"10.0.0.3","port":80,"ttl":"1m","tags":["` + strings.Repeat("t", 2000) + `"]}`
	s.PutJSON("/services/big", big).Want(200)
	s.PutJSON("/services/big", strings.Replace(big, `"a"`, `"b"`, 1)).Want(200)
	agent := `{"Name":"app","Check":{"CheckID":"beat","TTL":"1m"},"Meta":{"k":"` + strings.Repeat("v", 1000) +
		`","l":"` + strings.Repeat("v", 1000) + `"}}`
	s.Put("/v1/agent/service/register", agent).Want(200)
	full, _ := l.RegistryUsage()
	quota := full * 8 / 9 // so the reserve of an eighth is full, too
	l.Quota.Store(quota)

	for _, c := range [][3]string{
		{"PUT", "/services/new", `{"address":"10.0.0.4","port":80}`},
		{"PUT", "/services/big", strings.Replace(big, `["t`, `["tt`, 1)},
		{"PUT", "/checks/disk", `{"ttl":"1m"}`},
		{"POST", "/import", `{"services":{"new":{"address":"10.0.0.4","port":80}}}`},
		{"PUT", "/v1/agent/service/register", `{"Name":"new"}`},
		{"PUT", "/v1/agent/check/register", `{"Name":"new","TTL":"1m"}`},
		{"PUT", "/v1/catalog/register", `{"Node":"new","Address":"10.0.0.4"}`},
		{
			"PUT", "/v1/txn",
			`[{"KV":{"Verb":"set","Key":"k"}},{"Node":{"Verb":"set","Node":{"Node":"new","Address":"10.0.0.4"}}}]`,
		},
	} {
		a := s.Do(c[0], c[1], c[2], "Content-Type", "application/json").Want(409)
		if !strings.Contains(string(a.Body), "registry_quota") ||
			(c[1] == "/v1/txn" && !strings.Contains(string(a.Body), `"OpIndex":1`)) {
			t.Errorf("%s: %s", c[1], a.Body)
		}
	}
	s.Get("/kv/k").Want(404)
	s.Get("/services/new").Want(404)
	health := s.Get("/health").Object()
	p := health["persistence"].(object)
	if fmt.Sprintf("%v %v", p["registry_bytes"], p["registry_quota_bytes"]) != fmt.Sprint(full, quota) ||
		health["warnings"] == nil {
		t.Errorf("%v", health)
	}

	// What does not grow also works far above the quota.
	l.Quota.Store(full / 2)
	s.PutJSON("/services/big", strings.Replace(big, `:80,`, `:65000,`, 1)).Want(200)
	s.Put("/services/big/heartbeat?id=a", "").Want(200)
	s.Put("/v1/agent/service/register", agent).Want(200)
	long := strings.Repeat("€", 1000)
	output := func(status, text string) any {
		t.Helper()
		s.Put("/v1/agent/check/update/beat", `{"Status":"`+status+`","Output":"`+text+`"}`).Want(200)
		return decode[[]object](t, s, "/v1/health/checks/app")[0]["Output"]
	}
	for _, text := range []string{"1" + long, "2" + long} { // stored in the check, then in its lease
		if got := output("warning", text); got != text[:127] {
			t.Errorf("the output is %.200q", got)
		}
	}
	l.Apply0(&record.Node{Id: "two", Name: "two", Member: true}, command.Type_TYPE_NODE_SET)
	if used, _ := l.RegistryUsage(); used != full {
		t.Errorf("the cost is %d, and was %d", used, full)
	}
	l.Quota.Store(full)
	s.Put("/v1/agent/service/maintenance/app?enable=true&reason=x", "").Want(200)
	s.Put("/v1/agent/service/maintenance/app?enable=false", "").Want(200)

	// Deregistration and expiry make room.
	s.Delete("/services/big?id=a").Want(200)
	l.Advance(time.Minute + time.Second)
	if got := output("passing", long); got != long {
		t.Errorf("the output is %.200q", got)
	}
	s.PutJSON("/services/new", `{"address":"10.0.0.4","port":80}`).Want(200)
}
