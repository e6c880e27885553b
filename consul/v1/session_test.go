package v1_test

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// consulSession creates a session and returns its id.
func consulSession(t *testing.T, s *apitest.Server, body string) string {
	t.Helper()
	a := s.Do("PUT", "/v1/session/create", body)
	var got struct{ ID string }
	if err := json.Unmarshal(a.Body, &got); a.Status != 200 || err != nil || len(got.ID) != 36 {
		t.Fatalf("%s: %d %s", body, a.Status, a.Body)
	}
	return got.ID
}

func TestConsulSessions(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	for body, want := range map[string]string{
		``: `"Name":"","Node":"one","LockDelay":15000000000,"Behavior":"release","TTL":"",` +
			`"NodeChecks":["serfHealth"],"ServiceChecks":null`,
		`{"Name":"n","TTL":"500s","Behavior":"delete","LockDelay":"7s","NodeChecks":[]}`: `"Name":"n","Node":"one",` +
			`"LockDelay":7000000000,"Behavior":"delete","TTL":"500s","NodeChecks":[],"ServiceChecks":null`,
		`{"lock_delay":5,"node":"one","node_checks":["serfHealth"]}`: `"Name":"","Node":"one",` +
			`"LockDelay":5000000000,"Behavior":"release","TTL":"","NodeChecks":["serfHealth"],"ServiceChecks":null`,
		`{"LockDelay":2000000000,"Checks":["serfHealth"]}`: `"Name":"","Node":"one",` +
			`"LockDelay":2000000000,"Behavior":"release","TTL":"","NodeChecks":["serfHealth"],"ServiceChecks":null`,
		`{"LockDelay":"5m"}`: `"Name":"","Node":"one","LockDelay":60000000000,"Behavior":"release","TTL":"",` +
			`"NodeChecks":["serfHealth"],"ServiceChecks":null`,
	} {
		id := consulSession(t, s, body)
		entry := fmt.Sprintf(`[{"ID":%q,%s,"CreateIndex":%d,"ModifyIndex":%[3]d}]`, id, want, l.Published())
		consulIndex(t, ask(t, s, "GET", "/v1/session/info/"+id, "", 200, entry))
		ask(t, s, "PUT", "/v1/session/renew/"+id, "", 200, entry)
		ask(t, s, "GET", "/v1/session/list", "", 200, entry)
		ask(t, s, "GET", "/v1/session/node/one", "", 200, entry)
		ask(t, s, "GET", "/v1/session/node/two", "", 200, "[]")
		ask(t, s, "PUT", "/v1/session/destroy/"+id, "", 200, "true")
		ask(t, s, "PUT", "/v1/session/destroy/"+id, "", 200, "true")
		ask(t, s, "PUT", "/v1/session/renew/"+id, "", 404, "Session id '"+id+"' not found")
		ask(t, s, "GET", "/v1/session/info/"+id, "", 200, "[]")
	}
}

func TestSessionsThatAreRefused(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	consulSession(t, s, "") // the node has not registered itself yet
	joinMember(t, l, false)
	for name, c := range map[string]struct {
		body   string
		status int
		says   string
	}{
		"a short TTL":             {`{"TTL":"9s"}`, 500, "Invalid Session TTL"},
		"a long TTL":              {`{"TTL":"25h"}`, 500, "Invalid Session TTL"},
		"an invalid TTL":          {`{"TTL":"soon"}`, 500, "Invalid Session TTL"},
		"an unknown behavior":     {`{"Behavior":"keep"}`, 500, "Invalid Behavior"},
		"a missing node":          {`{"Node":"none"}`, 500, "Missing node registration"},
		"a missing node check":    {`{"NodeChecks":["none"]}`, 500, "Check 'none'"},
		"a missing service check": {`{"ServiceChecks":[{"ID":"web"}]}`, 500, "Check 'web'"},
		"an invalid lock delay":   {`{"LockDelay":"later"}`, 400, "Invalid LockDelay"},
		"a negative lock delay":   {`{"LockDelay":-1}`, 400, "Invalid LockDelay"},
		"an array":                {`[]`, 400, "Request decode failed"},
	} {
		a := s.Do("PUT", "/v1/session/create", c.body)
		if a.Status != c.status || !strings.HasPrefix(string(a.Body), c.says) {
			t.Errorf("%s: %d %s, want %d %s", name, a.Status, a.Body, c.status, c.says)
		}
	}
	joinMember(t, l, true)
	if a := s.Do("PUT", "/v1/session/create", ""); a.Status != 500 {
		t.Errorf("a lost node: %d %s", a.Status, a.Body)
	}
}

func TestSessionsWithChecks(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	l.Apply0(&record.Node{Id: "foo", Name: "foo"}, command.Type_TYPE_NODE_SET)
	passing := func(id string, nodeScoped bool) *record.Check {
		return &record.Check{Id: id, Kind: record.Check_PASSIVE, Status: record.Status_PASSING, NodeScoped: nodeScoped}
	}
	l.Apply0(&command.CheckSet{Node: "foo", Check: passing("alive", true)}, command.Type_TYPE_CHECK_SET)
	l.Apply0(&record.Service{
		Name:   "web",
		Id:     "w1",
		Node:   "foo",
		Checks: []*record.Check{passing("web:up", true), passing("native", false)},
	}, command.Type_TYPE_SERVICE_SET)
	id := consulSession(t, s,
		`{"Node":"foo","NodeChecks":["alive"],"ServiceChecks":[{"ID":"web:up"},`+
			`{"ID":"service:w1:native","Namespace":""}]}`)
	want := `"Node":"foo","LockDelay":15000000000,"Behavior":"release","TTL":"","NodeChecks":["alive"],` +
		`"ServiceChecks":[{"ID":"web:up"},{"ID":"service:w1:native"}]`
	if a := s.Get("/v1/session/info/" + id); !strings.Contains(string(a.Body), want) {
		t.Errorf("%s", a.Body)
	}
	old := consulSession(t, s, `{"Node":"foo","Checks":["alive","web:up"]}`)
	a := s.Get("/v1/session/info/" + old)
	if !strings.Contains(string(a.Body), `"NodeChecks":["alive"],"ServiceChecks":[{"ID":"web:up"}]`) {
		t.Errorf("%s", a.Body)
	}
}

// A session is the same in both APIs, and so is its lock.
func TestSessionsOfBothAPIs(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	ours := s.Post("/sessions", `{"ttl":"10s","name":"native"}`).Want(201).String("id")
	theirs := consulSession(t, s, `{"TTL":"10s"}`)
	a := s.Get("/v1/session/info/" + ours)
	if !strings.Contains(string(a.Body), `"Name":"native","Node":"one"`) ||
		!strings.Contains(string(a.Body), `"TTL":"10s","NodeChecks":[]`) {
		t.Errorf("%s", a.Body)
	}
	ask(t, s, "PUT", "/v1/kv/lock?acquire="+theirs, "x", 200, "true")
	s.Put("/kv/lock?acquire="+ours, "y").Want(409)
	l.Advance(6 * time.Second)
	ask(t, s, "PUT", "/v1/session/destroy/"+ours, "", 200, "true")
	s.Get("/sessions/" + ours).Want(404)
	s.Put("/sessions/"+theirs+"/renew", "").Want(200)
	l.Advance(16 * time.Second)
	ask(t, s, "PUT", "/v1/kv/lock?acquire="+theirs, "x", 200, "true")
	l.Advance(5 * time.Second)
	ask(t, s, "GET", "/v1/session/list", "", 200, "[]")
}

// Patroni sends 15 s for its ttl of 30 s. An isolated primary accepts writes for up to 20 s.
func TestASessionLastsTwiceItsTTL(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	primary := consulSession(t, s, `{"TTL":"15s","Checks":[],"LockDelay":"0s","Behavior":"delete"}`)
	replica := consulSession(t, s, "")
	ask(t, s, "PUT", "/v1/kv/leader?acquire="+primary, "", 200, "true")
	wantInBody(t, s.Get("/v1/session/info/"+primary), `"TTL":"15s"`)
	wantInBody(t, s.Get("/sessions/"+primary), `"ttl":"30s"`)
	l.Advance(29 * time.Second)
	ask(t, s, "PUT", "/v1/kv/leader?acquire="+replica, "", 200, "false")
	l.Advance(2 * time.Second)
	ask(t, s, "PUT", "/v1/kv/leader?acquire="+replica, "", 200, "true")
}

func TestBlockingQueriesOfSessionsAndEvents(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := startConsul(t)
		joinMember(t, l, false)
		var id string
		for _, c := range []struct {
			name, target string
			change       func()
		}{
			{"a new session", "/v1/session/list?", func() { id = consulSession(t, s, "") }},
			{
				"the end of a session", "/v1/session/node/one?",
				func() { ask(t, s, "PUT", "/v1/session/destroy/"+id, "", 200, "true") },
			},
			{"the first event", "/v1/event/list?", func() { s.Do("PUT", "/v1/event/fire/a", "").Want(200) }},
			{"another event", "/v1/event/list?name=a&", func() { s.Do("PUT", "/v1/event/fire/a", "").Want(200) }},
		} {
			t.Log(c.name)
			at := consulIndex(t, s.Get(c.target))
			s.Do("PUT", "/v1/event/fire/other", "").Want(200)
			if c.target == "/v1/event/list?" { // which has the other event, too
				at = consulIndex(t, s.Get(c.target))
			}
			start := time.Now()
			got := consulIndex(t, s.Get(fmt.Sprintf("%sindex=%d&wait=20ms", c.target, at)))
			if want := consulIndex(t, s.Get(c.target)); got != want || time.Since(start) < 20*time.Millisecond {
				t.Fatalf("after %v: index %d, want %d", time.Since(start), got, want)
			}
			at = got
			response := make(chan *apitest.Response)
			go func() { response <- s.Get(fmt.Sprintf("%sindex=%d&wait=10s", c.target, at)) }()
			synctest.Wait()
			c.change()
			begin := time.Now()
			if a := <-response; consulIndex(t, a) == at || time.Since(begin) > 0 {
				t.Errorf("index %d after %d: %s", consulIndex(t, a), at, a.Body)
			}
		}
	})
}

func TestConsulUserEvents(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	joinMember(t, l, false)
	s.Put("/v1/agent/service/register", `{"Name":"s","Tags":["t"]}`).Want(200)
	if got := consulIndex(t, ask(t, s, "GET", "/v1/event/list", "", 200, "[]")); got != 1 {
		t.Errorf("index %d without events", got)
	}
	a := s.Do("PUT", "/v1/event/fire/deploy?node=on.*&service=s&tag=t", "v2")
	var fired struct{ ID string }
	if err := json.Unmarshal(a.Body, &fired); err != nil || a.Status != 200 {
		t.Fatalf("%d %s", a.Status, a.Body)
	}
	want := `{"ID":"` + fired.ID + `","Name":"deploy","Payload":"djI=","NodeFilter":"on.*","ServiceFilter":"s",` +
		`"TagFilter":"t","Version":1,"LTime":1}`
	// The index is the id's two halves, combined with exclusive or.
	var high, low uint64
	hex := strings.ReplaceAll(fired.ID, "-", "")
	if _, err := fmt.Sscanf(hex[:16]+" "+hex[16:], "%x %x", &high, &low); err != nil {
		t.Fatal(err)
	}
	if got := consulIndex(t, ask(t, s, "GET", "/v1/event/list", "", 200, "["+want+"]")); got != high^low {
		t.Errorf("index %d, want %d", got, high^low)
	}
	for range 300 {
		s.Do("PUT", "/v1/event/fire/many", "").Want(200)
	}
	if n := strings.Count(string(s.Get("/v1/event/list").Body), `"Payload":null`); n != 255 {
		t.Errorf("%d events", n)
	}
	ask(t, s, "GET", "/v1/event/list?name=deploy", "", 200, "["+want+"]")
	if a := s.Do("PUT", "/v1/event/fire/big", strings.Repeat("x", 8<<10+1)); a.Status != 413 {
		t.Errorf("%d %s", a.Status, a.Body)
	}
}
