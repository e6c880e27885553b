package consulcopy_test

import (
	"fmt"
	"net/http"
	"slices"
	"strings"
	"testing"
)

const (
	web = `{"Node":{"ID":"40e4a748-2192-161a-0510-9bf59fe950b5","Node":"n1","Address":"10.0.0.1","Datacenter":"dc1","TaggedAddresses":{"lan":"10.0.0.1"},` +
		`"Meta":{"rack":"7"},"CreateIndex":5,"ModifyIndex":6},"Service":{"ID":"web","Service":"web","Tags":["a"],"Address":"","Port":80,"Weights":{"Passing":10,"Warning":1},` +
		`"Kind":"","CreateIndex":7,"ModifyIndex":%d,"PeerName":""},"Checks":[{"Node":"n1","CheckID":"serfHealth","Status":"passing","ServiceID":"","ServiceTags":[],"ModifyIndex":6},` +
		`{"Node":"n1","CheckID":"service:web","Name":"up","Status":"%s","ServiceID":"web","ServiceName":"web","ServiceTags":["a"],"Type":"http","Definition":{},"ModifyIndex":9}]}`
	webRegistered = `register {"Address":"10.0.0.1","Checks":[{"CheckID":"serfHealth","Node":"n1","ServiceID":"","Status":"passing"},` +
		`{"CheckID":"service:web","Definition":{},"Name":"up","Node":"n1","ServiceID":"web","ServiceName":"web","Status":"%s","Type":"http"}],` +
		`"ID":"40e4a748-2192-161a-0510-9bf59fe950b5","Node":"n1","NodeMeta":{"rack":"7"},` +
		`"Service":{"Address":"","ID":"web","Kind":"","Port":80,"Service":"web","Tags":["a"],"Weights":{"Passing":10,"Warning":1}},"TaggedAddresses":{"lan":"10.0.0.1"}}`
	db = `{"Node":{"Node":"n2","Address":"10.0.0.2"},"Service":{"ID":"db","Service":"db","Port":5432},"Checks":[]}`
)

func TestServices(t *testing.T) {
	m, konsul := newMove(t), newConsul(t)
	m.o.Catalog = konsul.source(t)
	konsul.nodeChecks = "[]"
	m.from.catalog = map[string]string{"web": fmt.Sprintf(web, 9, "passing"), "db": db}
	m.from.put("a", "1", 0)
	services := func(copied, unchanged, deleted, gone uint64, requests ...string) {
		t.Helper()
		r, err := m.try(t.Context())
		if got := r.Services; err != nil || got.Copied != copied || got.Unchanged != unchanged || got.Deleted != deleted || got.Gone != gone {
			t.Fatalf("%+v, %v", got, err)
		}
		slices.Sort(konsul.registered)
		slices.Sort(requests)
		if !slices.Equal(konsul.registered, requests) {
			t.Fatalf("%q\nwant %q", konsul.registered, requests)
		}
		konsul.registered = nil
	}
	m.o.DryRun = true
	services(2, 0, 0, 0)
	m.o.DryRun = false
	services(2, 0, 0, 0, `register {"Address":"10.0.0.2","Checks":[],"Node":"n2","Service":{"ID":"db","Port":5432,"Service":"db"}}`, fmt.Sprintf(webRegistered, "passing"))
	services(0, 2, 0, 0)
	m.from.catalog = map[string]string{"web": fmt.Sprintf(web, 10, "critical")}
	konsul.nodeChecks = `[{"CheckID":"serfHealth"},{"CheckID":"service:other","ServiceID":"other"},{"CheckID":"_service_maintenance:web","ServiceID":"web"},{"CheckID":"_node_maintenance"}]`
	services(1, 0, 0, 1, fmt.Sprintf(webRegistered, "critical"), `deregister {"CheckID":"_node_maintenance","Node":"n1"}`, `deregister {"CheckID":"_service_maintenance:web","Node":"n1"}`)
	m.o.Prefix = "b"
	services(0, 0, 0, 0)
	m.o.Prefix, m.o.Delete = "", true
	services(0, 1, 1, 0, `deregister {"Node":"n2","ServiceID":"db"}`)
	services(0, 1, 0, 0)

	// An error ends the pass; the next one goes on.
	konsul.nodeChecks = "[]"
	m.from.catalog["db"] = db
	m.from.catalog["web"] = fmt.Sprintf(web, 11, "warning")
	konsul.before = func(w http.ResponseWriter, r *http.Request) bool {
		refused := len(konsul.registered) > 0 && r.Method == http.MethodPut
		if refused {
			http.Error(w, "Permission denied", http.StatusForbidden)
		}
		return refused
	}
	if _, err := m.try(t.Context()); err == nil || !strings.Contains(err.Error(), `registering "web" of node "n1"`) {
		t.Fatal(err)
	}
	konsul.before, konsul.registered = nil, nil
	services(1, 1, 0, 0, fmt.Sprintf(webRegistered, "warning"))
}
