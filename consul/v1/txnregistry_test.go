package v1_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
)

func TestTransactionsWithServices(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	at := l.Published()
	a := s.Do("PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"k","Value":"dg=="}},
		{"KV":null,"Service":null,"Check":null,"Node":{"Verb":"set","Node":{"Node":"n1","Address":"1.1.1.1"}}},
		{"Service":{"Verb":"set","Node":"n1","Service":{"ID":"s1","Service":"web","Port":80,
		"Weights":{"Passing":0,"Warning":0}}}},
		{"Check":{"Verb":"set","Check":{"Node":"n1","CheckID":"c1","ServiceID":"s1","Status":"passing",
		"Definition":{"TCP":"1.1.1.1:1"}}}},
		{"Node":{"Verb":"get","Node":{"Node":"one"}}}]`)
	if a.Status != 200 || l.Published() != at+1 {
		t.Fatalf("%d entries: %d %s", l.Published()-at, a.Status, a.Body)
	}
	var got struct{ Results []map[string]object }
	if err := json.Unmarshal(a.Body, &got); err != nil || len(got.Results) != 5 {
		t.Fatalf("%v: %s", err, a.Body)
	}
	service, check := got.Results[2]["Service"], got.Results[3]["Check"]
	if got.Results[0]["KV"]["Key"] != "k" || got.Results[1]["Node"]["Address"] != "1.1.1.1" ||
		service["Weights"].(object)["Passing"] != 1.0 || check["ServiceName"] != "web" || check["Type"] != "tcp" ||
		got.Results[4]["Node"]["Node"] != "one" {
		t.Errorf("%s", a.Body)
	}
	modified := uint64(service["ModifyIndex"].(float64))
	at = l.Published()
	ask(t, s, "PUT", "/v1/txn", `[{"KV":{"Verb":"set","Key":"k"}},
		{"Service":{"Verb":"cas","Node":"n1","Service":{"ID":"s1","Service":"web","ModifyIndex":1}}},
		{"Node":{"Verb":"get","Node":{"Node":"none"}}},
		{"Check":{"Verb":"get","Check":{"Node":"n1","CheckID":"none"}}}]`, 409, `{"Results":null,"Errors":[`+
		`{"OpIndex":1,"What":"failed to set service \"s1\" on node \"n1\", index is stale"},`+
		`{"OpIndex":2,"What":"node \"none\" doesn't exist"},`+
		`{"OpIndex":3,"What":"check \"none\" on node \"n1\" doesn't exist"}]}`)
	if l.Published() != at {
		t.Error("a transaction that fails was applied")
	}
	// A lock that is refused when it is applied refuses the service, too.
	session := s.Post("/sessions", "").Want(201).String("id")
	ask(t, s, "PUT", "/v1/txn",
		`[{"Service":{"Verb":"delete","Node":"n1","Service":{"ID":"s1"}}},`+
			`{"KV":{"Verb":"lock","Key":"l","Session":"nobody"}}]`, 409,
		`{"Results":null,"Errors":[{"OpIndex":1,"What":"failed to lock key \"l\": invalid session \"nobody\""}]}`)
	a = s.Do("PUT", "/v1/txn", fmt.Sprintf(`[
		{"Service":{"Verb":"delete-cas","Node":"n1","Service":{"ID":"s1","ModifyIndex":%d}}},
		{"KV":{"Verb":"lock","Key":"l","Session":%q}},
		{"KV":{"Verb":"check-not-exists","Key":"none"}}]`, modified, session))
	if a.Status != 200 || strings.Count(string(a.Body), `"KV"`) != 1 {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	ask(t, s, "GET", "/v1/catalog/service/web", "", 200, "[]")
}

func TestATransactionNamesOneNodeInTwoWays(t *testing.T) {
	t.Parallel()
	s, _ := startConsul(t)
	s.Put("/v1/catalog/register", `{"Node":"n","ID":"1234","Address":"10.0.0.1"}`).Want(200)
	s.Put("/v1/txn",
		`[{"Node":{"Verb":"delete","Node":{"Node":"1234"}}},{"Node":{"Verb":"delete","Node":{"Node":"n"}}}]`).Want(200)
	ask(t, s, "GET", "/v1/catalog/node/n", "", 200, "null")
}
