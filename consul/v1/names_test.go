package v1_test

import (
	"strings"
	"testing"
)

func TestNamesIgnoreCase(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	has := func(target string, want ...string) {
		t.Helper()
		body := string(s.Get(target).Want(200).Body)
		for _, text := range want {
			if strings.Count(body, text) != 1 {
				t.Errorf("%s must have %s once: %s", target, text, body)
			}
		}
	}
	ask(t, s, "PUT", "/v1/catalog/register", `{"Node":"Far","Address":"10.0.0.1",
		"Service":{"ID":"a","Service":"Orders"},
		"Check":{"CheckID":"disk","Status":"passing"}}`, 200, "true")
	ask(t, s, "PUT", "/v1/catalog/register",
		`{"Node":"FAR","SkipNodeUpdate":true,"Address":"10.0.0.1","Service":{"ID":"A","Service":"orders"}}`, 200,
		"true")
	has("/v1/catalog/nodes", `"Address":"10.0.0.1"`, `"Node":"Far"`)
	has("/v1/health/service/ORDERS?passing", `"Service":"Orders"`, `"Service":"orders"`)
	has("/v1/health/node/far", `"CheckID":"disk"`, `"Node":"Far"`)
	has("/v1/catalog/service/Consul", `"Node":"one"`)
	has("/export", `"disk"`, `"instances":`)
	if all := decode[object](t, s, "/v1/catalog/services"); len(all) != 2 {
		t.Errorf("two spellings are one service: %v", all)
	}

	id := s.Put("/v1/session/create", `{"Node":"far","NodeChecks":["disk"]}`).Want(200).String("ID")
	has("/v1/session/node/FAR", id)

	// One transaction names the node in two ways, and a new spelling replaces the instance.
	s.Put("/v1/txn", `[{"Check":{"Verb":"set","Check":{"Node":"fAr","CheckID":"disk","Status":"critical"}}},
		{"Service":{"Verb":"set","Node":"faR","Service":{"ID":"A","Service":"ORDERS"}}}]`).Want(200)
	ask(t, s, "GET", "/v1/health/service/orders?passing", "", 200, "[]")
	has("/v1/catalog/service/orders", `"ServiceName":"Orders"`, `"ServiceName":"ORDERS"`)

	events := s.Watch("/watch?service=orders")
	defer events.Close()
	ask(t, s, "PUT", "/v1/catalog/deregister", `{"Node":"far","ServiceID":"a"}`, 200, "true")
	if f := events.Next(); !strings.Contains(f.Data, `"name":"Orders"`) {
		t.Errorf("a deletion has the registered spelling: %+v", f)
	}
	ask(t, s, "PUT", "/v1/catalog/deregister", `{"Node":"far"}`, 200, "true")
	ask(t, s, "GET", "/v1/catalog/service/orders", "", 200, "[]")
}

func TestGeneratedRegistrationsFit(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	id, name := strings.Repeat("i/", 245)+"i", strings.Repeat("n", 128)
	s.Put("/v1/agent/service/register",
		`{"ID":"`+id+`","Name":"`+name+`","Check":{"TTL":"1m"},"Tags":[`+strings.Repeat(`"t",`, 1023)+`"t"]}`).Want(200)
	s.Put("/v1/agent/check/pass/service:"+id, "").Want(200)
	s.Put("/v1/agent/service/maintenance/"+id+"?enable=true", "").Want(200)
	s.Put("/v1/agent/service/deregister/"+id, "").Want(200)
}
