package v1_test

import (
	"fmt"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func consulIndex(t *testing.T, a *apitest.Response) uint64 {
	t.Helper()
	var n uint64
	_, err := fmt.Sscan(a.Header.Get("X-Consul-Index"), &n)
	if err != nil || n == 0 || a.Header.Get("X-Consul-KnownLeader") != "true" ||
		a.Header.Get("X-Consul-LastContact") == "" {
		t.Fatalf("headers %v", a.Header)
	}
	return n
}

func TestOneKey(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	consulIndex(t, ask(t, s, "GET", "/v1/kv/a/b", "", 404, ""))
	ask(t, s, "PUT", "/v1/kv/a/b?flags=18446744073709551615", "v", 200, "true")
	at := l.Published()
	entry := fmt.Sprintf(`{"LockIndex":0,"Key":"a/b","Flags":18446744073709551615,"Value":"dg==","CreateIndex":%d,`+
		`"ModifyIndex":%[1]d}`, at)
	s.Put("/kv/other", "x").Want(200)
	if got := consulIndex(t, ask(t, s, "GET", "/v1/kv/a/b", "", 200, "["+entry+"]")); got != at {
		t.Errorf("index %d, want the key's modify index %d", got, at)
	}
	if a := ask(t, s, "GET", "/v1/kv/a/b?raw", "", 200, "v"); a.Header.Get("X-Content-Type-Options") != "nosniff" {
		t.Errorf("%v", a.Header)
	}
	pretty := string(s.Get("/v1/kv/a/b?pretty").Body)
	if !strings.HasPrefix(pretty, "[\n    {\n        \"LockIndex\": 0,") {
		t.Errorf("%s", pretty)
	}
	before := l.Published()
	ask(t, s, "PUT", "/v1/kv/a/b?flags=18446744073709551615", "v", 200, "true") // the same again
	if got := consulIndex(t, s.Get("/v1/kv/a/b")); got != at {
		t.Errorf("modified at %d by a put that changes nothing", got)
	}
	if l.Published() == before {
		t.Error("the put was not applied")
	}
	ask(t, s, "PUT", "/v1/kv/a/b?cas=1", "w", 200, "false")
	ask(t, s, "PUT", "/v1/kv/a/b?cas=0", "w", 200, "false")
	ask(t, s, "PUT", fmt.Sprint("/v1/kv/a/b?cas=", at), "", 200, "true")
	if a := s.Get("/v1/kv/a/b"); !strings.Contains(string(a.Body), `"Value":null`) {
		t.Errorf("%s", a.Body)
	}
	ask(t, s, "DELETE", "/v1/kv/a/b?cas=1", "", 200, "false")
	ask(t, s, "DELETE", "/v1/kv/a/b", "", 200, "true")
	ask(t, s, "DELETE", "/v1/kv/a/b", "", 200, "true")
	ask(t, s, "DELETE", "/v1/kv/a/b?cas=7", "", 200, "true")
	if deleted := l.Published(); consulIndex(t, ask(t, s, "GET", "/v1/kv/a/b", "", 404, "")) < deleted-2 {
		t.Error("the index of a missing key is older than its deletion")
	}
}

func TestConsulListsOfKeys(t *testing.T) {
	t.Parallel()
	s, _ := startConsul(t)
	ask(t, s, "GET", "/v1/kv/?recurse", "", 404, "")
	ask(t, s, "GET", "/v1/kv/?keys", "", 200, "[]")
	for _, key := range []string{"a", "app/x/1", "app/x/2", "app/y", "app/z/1", "b"} {
		ask(t, s, "PUT", "/v1/kv/"+key, key, 200, "true")
	}
	ask(t, s, "GET", "/v1/kv/app/?keys", "", 200, `["app/x/1","app/x/2","app/y","app/z/1"]`)
	ask(t, s, "GET", "/v1/kv/app/?keys&separator=/", "", 200, `["app/x/","app/y","app/z/"]`)
	ask(t, s, "GET", "/v1/kv/?keys=&separator=/", "", 200, `["a","app/","b"]`)
	ask(t, s, "GET", "/v1/kv/none?keys", "", 404, "")
	a := s.Get("/v1/kv/app/?recurse=")
	if strings.Count(string(a.Body), `"Key"`) != 4 || !strings.Contains(string(a.Body), `"Key":"app/z/1"`) {
		t.Errorf("%s", a.Body)
	}
	ask(t, s, "DELETE", "/v1/kv/app/x?recurse", "", 200, "true")
	ask(t, s, "GET", "/v1/kv/app?keys", "", 200, `["app/y","app/z/1"]`)
}

func TestConsulRequestsThatAreRefused(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	before := l.Published()
	for _, c := range []struct {
		method, target string
		status         int
		want           string
	}{
		{"GET", "/v1/kv/a?stale&consistent", 400, "Cannot specify ?stale with ?consistent"},
		{"GET", "/v1/kv/a?wait=soon&index=1", 400, "Invalid wait time"},
		{"GET", "/v1/kv/a?wait=30&index=1", 400, "Invalid wait time: it must be a duration with a unit"},
		{"GET", "/v1/kv/a?index=x", 400, "Invalid index"},
		{"GET", "/v1/kv/a?dc=moon", 500, "No path to datacenter"},
		{"GET", "/v1/kv/a?ns=team", 400, "Invalid query parameter"},
		{"GET", "/v1/kv/", 400, "Missing key name"},
		{"PUT", "/v1/kv/", 400, "Missing key name"},
		{"DELETE", "/v1/kv/", 400, "Missing key name"},
		{"PUT", "/v1/kv/a?cas=1&acquire=s", 400, "Conflicting flags: "},
		{"PUT", "/v1/kv/a?acquire=nobody", 500, `invalid session "nobody"`},
		{"PUT", "/v1/kv/a?flags=-1", 400, "Invalid flags value"},
		{"POST", "/v1/kv/a", 405, "this endpoint allows only these methods: GET, HEAD, PUT, DELETE"},
		{"GET", "/v1/none", 404, "no such endpoint"},
	} {
		a := s.Do(c.method, c.target, "")
		if a.Status != c.status || !strings.HasPrefix(string(a.Body), c.want) ||
			!strings.HasPrefix(a.Header.Get("Content-Type"), "text/plain") {
			t.Errorf("%s %s: %d %s, want %d %s", c.method, c.target, a.Status, a.Body, c.status, c.want)
		}
	}
	wantInBody(t, s.Put("/v1/txn",
		`[{"KV":{"Verb":"set","Key":"a","Value":"`+strings.Repeat("AAAA", 175_000)+`"}}]`).Want(413), "is too large")
	a := s.Do("PUT", "/v1/kv/a", strings.Repeat("x", 512<<10+1))
	if a.Status != 413 || !strings.Contains(string(a.Body), "too large") {
		t.Errorf("%d %s", a.Status, a.Body)
	}
	if l.Published() > before+1 { // only the acquisition is an entry
		t.Errorf("%d entries", l.Published()-before)
	}
}

// A client that loops with the last index misses nothing and does not get responses without end.
func TestConsulBlockingQueries(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l := startConsul(t)
		s.Put("/kv/a", "1").Want(200)
		for _, c := range []struct {
			name, target string
			change       func()
		}{
			{"a key", "/v1/kv/a?", func() { s.Put("/kv/a", "2").Want(200) }},
			{"the deletion of a key", "/v1/kv/a?", func() { s.Delete("/kv/a").Want(200) }},
			{"a missing key", "/v1/kv/new?", func() { s.Put("/kv/new", "1").Want(200) }},
			{"a prefix", "/v1/kv/p?recurse&", func() { s.Put("/kv/p/1", "1").Want(200) }},
			{"names", "/v1/kv/p?keys&", func() { s.Delete("/kv/p/1").Want(200) }},
		} {
			t.Log(c.name)
			first := s.Get(c.target)
			at := consulIndex(t, first)
			s.Put("/kv/unrelated", fmt.Sprint(at)).Want(200)
			idle := s.Get(fmt.Sprintf("%sindex=%d&wait=20ms", c.target, at))
			if got := consulIndex(t, idle); got != at || string(idle.Body) != string(first.Body) {
				t.Fatalf("after the wait: index %d, want %d: %s", got, at, idle.Body)
			}
			response := make(chan *apitest.Response)
			go func() { response <- s.Get(fmt.Sprintf("%sindex=%d&wait=10s", c.target, at)) }()
			synctest.Wait()
			c.change()
			changed := time.Now()
			a := <-response
			if time.Since(changed) > 0 || consulIndex(t, a) <= at || string(a.Body) == string(first.Body) {
				t.Errorf("index %d after %d: %s", consulIndex(t, a), at, a.Body)
			}
		}
		if a := s.Get(fmt.Sprintf("/v1/kv/a?index=%d&wait=1m", l.Published()+1000)); consulIndex(t, a) > l.Published() {
			t.Errorf("an index that nobody has reached: %v", a.Header)
		}
	})
}

func TestConsulLocks(t *testing.T) {
	t.Parallel()
	s, _ := startConsul(t)
	one, two := s.Post("/sessions", "").Want(201).String("id"), s.Post("/sessions", "").Want(201).String("id")
	ask(t, s, "PUT", "/v1/kv/l?acquire="+one, "x", 200, "true")
	ask(t, s, "PUT", "/v1/kv/l?acquire="+two, "y", 200, "false")
	ask(t, s, "PUT", "/v1/kv/l?acquire="+one, "z", 200, "true")
	a := s.Get("/v1/kv/l")
	if !strings.Contains(string(a.Body), `{"LockIndex":1,"Key":"l","Flags":0,"Value":"eg==","Session":"`+one+`"`) {
		t.Errorf("%s", a.Body)
	}
	if a := s.Get("/kv/l").Want(200); a.String("session") != one {
		t.Errorf("%s", a.Body)
	}
	ask(t, s, "PUT", "/v1/kv/l?release="+two, "", 200, "false")
	ask(t, s, "PUT", "/v1/kv/l?release="+one, "free", 200, "true")
	ask(t, s, "PUT", "/v1/kv/l?acquire="+two, "", 200, "true")
	if a := s.Get("/v1/kv/l"); !strings.Contains(string(a.Body), `"LockIndex":2`) {
		t.Errorf("%s", a.Body)
	}
}

func TestConsulTransactions(t *testing.T) {
	t.Parallel()
	s, l := startConsul(t)
	session := s.Post("/sessions", "").Want(201).String("id")
	s.Put("/kv/a", "1").Want(200)
	at := l.Published()
	bad := `[{"KV":{"Verb":"lock","Key":"x"}},
		{"kv":{"verb":"get","key":"none"}},
		{"KV":{"Verb":"set","Key":"n","Value":"dg=="}},
		{"KV":{"Verb":"cas","Key":"a","Index":1}},
		{"KV":{"Verb":"check-not-exists","Key":"a"}},{"KV":{"Verb":"check-index","Key":"n","Index":1}}]`
	ask(t, s, "PUT", "/v1/txn", bad, 409, `{"Results":null,"Errors":[{"OpIndex":0,"What":"failed to lock key \"x\": `+
		`missing session"},{"OpIndex":1,"What":"key \"none\" doesn't exist"},`+
		`{"OpIndex":3,"What":"failed to set key \"a\", index is stale"},{"OpIndex":4,"What":"key \"a\" exists"},`+
		`{"OpIndex":5,"What":"failed index check for key \"n\", current modify index 0 != 1"}]}`)
	if l.Published() != at {
		t.Fatal("a transaction that fails was applied")
	}
	good := fmt.Sprintf(`[{"KV":{"Verb":"lock","Key":"x","Value":"dg==","Session":%q}},
		{"KV":{"Verb":"get","Key":"x"}},
		{"KV":{"Verb":"check-session","Key":"x","Session":%[1]q}},
		{"KV":{"Verb":"cas","Key":"a","Index":%d,"Value":"dw==","Flags":7}},
		{"KV":{"Verb":"get-or-empty","Key":"none"}},
		{"KV":{"Verb":"delete","Key":"none"}},
		{"KV":{"Verb":"get-tree","Key":"a"}}]`, session, at)
	a := s.Do("PUT", "/v1/txn", good)
	now := l.Published()
	locked := fmt.Sprintf(`"Session":%q,"CreateIndex":%d,"ModifyIndex":%[2]d}}`, session, now)
	want := `{"Results":[{"KV":{"LockIndex":1,"Key":"x","Flags":0,"Value":null,` + locked +
		`,{"KV":{"LockIndex":1,"Key":"x","Flags":0,"Value":"dg==",` + locked +
		`,{"KV":{"LockIndex":1,"Key":"x","Flags":0,"Value":null,` + locked +
		fmt.Sprintf(`,{"KV":{"LockIndex":0,"Key":"a","Flags":7,"Value":null,"CreateIndex":%d,"ModifyIndex":%d}}`,
			at, now) +
		`,{"KV":{"LockIndex":0,"Key":"none","Flags":0,"Value":null,"CreateIndex":0,"ModifyIndex":0}}` +
		fmt.Sprintf(`,{"KV":{"LockIndex":0,"Key":"a","Flags":7,"Value":"dw==","CreateIndex":%d,"ModifyIndex":%d}}],`+
			`"Errors":null}`, at, now)
	if a.Status != http.StatusOK || strings.TrimSpace(string(a.Body)) != want {
		t.Errorf("%d %s\nwant %s", a.Status, a.Body, want)
	}
	before := l.Published()
	a = s.Do("PUT", "/v1/txn", `[{"KV":{"Verb":"get","Key":"a"}}]`)
	if a.Status != 200 || !strings.Contains(string(a.Body), `"Value":"dw=="`) || l.Published() != before {
		t.Errorf("a transaction that only reads: %s", a.Body)
	}
	const get = `{"KV":{"Verb":"get","Key":"a"}}`
	for name, c := range map[string]struct {
		body   string
		status int
		says   string
	}{
		"129 operations":  {"[" + strings.Repeat(get+",", 128) + get + "]", 413, "too many"},
		"incomplete JSON": {`{`, 400, "Failed to parse"},
		"an unknown verb": {`[{"KV":{"Verb":"jump","Key":"a"}}]`, 400, "unknown KV verb"},
	} {
		a := s.Do("PUT", "/v1/txn", c.body)
		if a.Status != c.status || !strings.Contains(string(a.Body), c.says) {
			t.Errorf("%s: %d %s", name, a.Status, a.Body)
		}
	}
}

func TestDoubledSlashes(t *testing.T) {
	t.Parallel()
	s, _ := startConsul(t)
	ask(t, s, "PUT", "/v1/kv/app//port", "80", 200, "true")
	s.Get("/kv/app/port").Want(200)
	for _, target := range []string{
		"/v1/kv/app/port", "/v1/kv//app/port", "/v1/kv/app///port", "//v1/kv/app/port", "/v1//kv/app//port",
	} {
		ask(t, s, "GET", target+"?raw", "", 200, "80")
	}
	for _, target := range []string{"/v1/kv", "/v1/kv//", "/v1/kv//app//"} {
		ask(t, s, "GET", target+"?keys", "", 200, `["app/port"]`)
	}
	ask(t, s, "GET", "//v1/catalog//datacenters", "", 200, `["dc1"]`)
	s.Get("/kv/app//port").Want(404) // the native API is exact

	// Only an encoded slash names the exact key. Which keys exist does not matter.
	ask(t, s, "PUT", "/v1/kv/app/%2Fport", "exact", 200, "true")
	ask(t, s, "PUT", "/v1/kv/app//port", "81", 200, "true")
	ask(t, s, "GET", "/v1/kv/app//port?raw", "", 200, "81")
	for _, target := range []string{"app//port", "app//port", "app//p?recurse"} {
		ask(t, s, "DELETE", "/v1/kv/"+target, "", 200, "true")
		ask(t, s, "GET", "/v1/kv?keys", "", 200, `["app//port"]`)
	}
	s.Delete("/v1/kv//?recurse").Want(400)
	s.Delete("/v1/kv/app/..?recurse").Want(400)
	s.Put("/v1/kv/app/./port", "").Want(400)
	ask(t, s, "PUT", "/v1/kv/.a/%2E/b..", "", 200, "true")
	ask(t, s, "GET", "/v1/kv/app/%2Fport?raw", "", 200, "exact")
}
