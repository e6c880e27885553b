package client_test

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// lines returns the requests as "METHOD /path".
func (d *double) lines() (lines []string) {
	for _, r := range d.requests() {
		lines = append(lines, r.Method+" "+r.URI)
	}
	return lines
}

const registered = `{"message":"service registered","name":"web","id":"web-1","modify_index":9}`

// TestKeepAlive checks the heartbeats, the registration after the instance was lost, and the
// deregistration at the end.
func TestKeepAlive(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var beats atomic.Int32
		d := newDouble(t, func(w http.ResponseWriter, r *http.Request, _ int) {
			if strings.HasSuffix(r.URL.Path, "/heartbeat") {
				switch beats.Add(1) {
				case 2:
					reply(w, 410, `{"error":"service expired","code":"service_expired"}`)
					return
				case 3:
					reply(w, 404, `{"error":"service not found","code":"service_not_found"}`)
					return
				case 4:
					reply(w, 403, `{"error":"forbidden","code":"forbidden"}`)
					return
				}
			}
			reply(w, 200, registered)
		})
		var again, troubles atomic.Int32
		r, err := to(t, d).KeepAlive(testkit.Context(t),
			client.Service{Name: "web", Address: "a", Port: 1, TTL: 60 * time.Millisecond},
			client.KeepAliveOptions{
				OnRegister: func(r client.RegisterResult) { again.Add(int32(r.ModifyIndex)) },
				OnTrouble:  func(error) { troubles.Add(1) },
			})
		if err != nil || r.ID != "web-1" || r.ModifyIndex != 9 {
			t.Fatalf("%+v, %v", r, err)
		}
		testkit.Until(t, "heartbeats", func() bool { return beats.Load() >= 6 })
		synctest.Wait() // a heartbeat that Close cancels could arrive after the deregistration
		if err := r.Close(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		lines := d.lines()
		const beat, register = "PUT /services/web/heartbeat?id=web-1", "PUT /services/web"
		want := []string{register, beat, beat, register, beat, register, beat, beat}
		if !slices.Equal(lines[:8], want) || lines[len(lines)-1] != "DELETE /services/web?id=web-1" {
			t.Errorf("asked %q", lines)
		}
		if again.Load() != 18 || troubles.Load() != 1 {
			t.Errorf("registered again with indexes of %d in all, %d troubles", again.Load(), troubles.Load())
		}
		if r.Close(testkit.Context(t)) != nil || len(d.lines()) != len(lines) {
			t.Errorf("a second Close: %q", d.lines())
		}
	})
}

// The end of the context closes the Registration, and Close waits for that.
func TestKeepAliveEndsWithTheContext(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t,
			script(says(200, registered), says(404, `{"error":"service not found","code":"service_not_found"}`)))
		ctx, cancel := context.WithCancel(t.Context())
		r, err := to(t, d).KeepAlive(ctx, client.Service{Name: "web", Address: "a"}, client.KeepAliveOptions{})
		if err != nil {
			t.Fatal(err)
		}
		sameJSON(t, d.requests()[0].Body, `{"address":"a","id":"a:0","port":0,"ttl":"30s"}`)
		cancel()
		testkit.Until(t, "the deregistration", func() bool { return len(d.lines()) == 2 })
		if err := r.Close(testkit.Context(t)); err != nil || d.lines()[1] != "DELETE /services/web?id=web-1" {
			t.Errorf("%v, asked %q", err, d.lines())
		}
	})
}

// registry is a double with one instance, which the test can remove.
type registry struct {
	*double
	mu    sync.Mutex
	there bool
	port  string // of the last registration
	fail  bool   // deregistrations fail
}

func newRegistry(t *testing.T) *registry {
	t.Helper()
	g := &registry{}
	g.double = newDouble(t, func(w http.ResponseWriter, r *http.Request, n int) {
		g.mu.Lock()
		defer g.mu.Unlock()
		switch {
		case strings.HasSuffix(r.URL.Path, "/heartbeat"):
			if !g.there {
				reply(w, 410, `{"error":"service expired","code":"service_expired"}`)
				return
			}
		case r.Method == http.MethodDelete:
			if g.fail {
				reply(w, 403, `{"error":"forbidden","code":"forbidden"}`)
				return
			}
			g.there = false
		default:
			body := g.requests()[n].Body
			g.there, g.port = true, body[strings.Index(body, `"port":`)+7:][:2]
		}
		reply(w, 200, `{"name":"web","id":"web","modify_index":9}`)
	})
	return g
}

func (g *registry) set(there bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.there = there
}

func (g *registry) refuse(refuse bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.fail = refuse
}

func (g *registry) state() (there bool, port string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.there, g.port
}

// beats waits for two more requests, so at least one started after the call.
func (g *registry) beats(t *testing.T) {
	t.Helper()
	before := len(g.lines())
	testkit.Until(t, "heartbeats", func() bool { return len(g.lines()) >= before+2 })
	synctest.Wait()
}

// A lost instance is registered again with the latest registration.
func TestKeepAliveFollowsRegister(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := newRegistry(t)
		c := to(t, g.double)
		web := client.Service{Name: "web", Address: "a", Port: 80, TTL: 60 * time.Millisecond}
		r, err := c.KeepAlive(testkit.Context(t), web, client.KeepAliveOptions{})
		if err != nil {
			t.Fatal(err)
		}
		web.Port = 81
		if _, err := c.Register(testkit.Context(t), web); err != nil {
			t.Fatal(err)
		}
		g.set(false)
		testkit.Until(t, "the instance again", func() bool { there, _ := g.state(); return there })
		if _, port := g.state(); port != "81" {
			t.Errorf("registered with port %s", port)
		}
		g.refuse(true)
		if err := r.Close(testkit.Context(t)); !errors.Is(err, client.ErrForbidden) {
			t.Errorf("Close: %v", err)
		}
		g.refuse(false)
		if err := r.Close(testkit.Context(t)); err != nil {
			t.Errorf("Close again: %v", err)
		}
		if there, _ := g.state(); there {
			t.Error("it is still registered")
		}
	})
}

// A second Registration replaces the first, and after its Close the instance stays deregistered.
func TestKeepAliveTwice(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := newRegistry(t)
		c := to(t, g.double)
		keep := func(port int) *client.Registration {
			r, err := c.KeepAlive(testkit.Context(t), client.Service{
				Name:    "web",
				ID:      "web",
				Address: "a",
				Port:    port,
				TTL:     60 * time.Millisecond,
			}, client.KeepAliveOptions{})
			if err != nil {
				t.Fatal(err)
			}
			return r
		}
		first, second := keep(80), keep(81)
		if err := first.Close(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		if there, port := g.state(); !there || port != "81" {
			t.Errorf("after the first is closed: %v, port %s", there, port)
		}
		g.beats(t)
		first = second
		second = keep(82)
		if err := second.Close(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
		asked := len(g.lines())
		if err := first.Close(testkit.Context(t)); err != nil || len(g.lines()) != asked {
			t.Errorf("the first: %v, asked %q", err, g.lines()[asked:])
		}
		if there, _ := g.state(); there {
			t.Error("it is registered again")
		}
		keep(83)
		if err := c.DeregisterAll(testkit.Context(t), "web"); err != nil {
			t.Fatal(err)
		}
		asked = len(g.lines())
		time.Sleep(100 * time.Millisecond) // five heartbeats
		if there, _ := g.state(); there || len(g.lines()) != asked {
			t.Errorf("it is kept after Deregister: %q", g.lines()[asked:])
		}
	})
}

// A callback of KeepAlive may deregister the instance.
func TestKeepAliveEndsInACallback(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		g := newRegistry(t)
		c := to(t, g.double)
		done := make(chan error)
		_, err := c.KeepAlive(testkit.Context(t),
			client.Service{Name: "web", Address: "a", Port: 80, TTL: 60 * time.Millisecond},
			client.KeepAliveOptions{
				OnRegister: func(r client.RegisterResult) { done <- c.Deregister(context.Background(), r.Name, r.ID) },
			})
		if err != nil {
			t.Fatal(err)
		}
		g.set(false)
		select {
		case err = <-done:
		case <-testkit.Context(t).Done():
			t.Fatal("Deregister waits for its caller")
		}
		if there, _ := g.state(); there || err != nil {
			t.Errorf("registered %v, %v", there, err)
		}
	})
}

func TestKeepAliveFailsAtFirst(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, failure(400, "bad_request"))
		_, err := to(t, d).KeepAlive(testkit.Context(t), client.Service{Name: "web"}, client.KeepAliveOptions{})
		if !errors.Is(err, client.ErrBadRequest) {
			t.Error(err)
		}
		d = newDouble(t, script(says(200, registered), failure(403, "forbidden")))
		r, err := to(t, d).KeepAlive(testkit.Context(t), client.Service{Name: "web"}, client.KeepAliveOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Close(testkit.Context(t)); !errors.Is(err, client.ErrForbidden) {
			t.Errorf("Close: %v", err)
		}
	})
}

// TestWatchService checks that only changes are yielded, including an empty list, and that the
// watch survives a lost connection.
func TestWatchService(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		at := func(index, body string, status int) respondFunc {
			return func(w http.ResponseWriter, _ *http.Request, _ int) {
				w.Header().Set("X-Konsul-Index", index)
				reply(w, status, body)
			}
		}
		one := `{"instances":[` + instanceJSON + `]}`
		d := newDouble(t, script(at("5", one, 200), at("6", strings.Replace(one, "12.5s", "9s", 1), 200), hangUp,
			at("7", `{"error":"service expired","code":"service_expired"}`, 410),
			at("8", strings.Replace(one, "true", "false", 1), 200), failure(400, "bad_request")))
		var seen []int
		var last error
		for instances, err := range to(t, d).WatchService(testkit.Context(t), "web", client.Healthy()) {
			last = err
			if err == nil {
				seen = append(seen, len(instances))
			}
		}
		if !slices.Equal(seen, []int{1, 0, 1}) || !errors.Is(last, client.ErrBadRequest) {
			t.Errorf("seen %v, %v", seen, last)
		}
		want := []string{
			"GET /services/web?healthy=true", "GET /services/web?healthy=true&index=5",
			"GET /services/web?healthy=true&index=6",
			"GET /services/web?healthy=true&index=6", "GET /services/web?healthy=true&index=7",
			"GET /services/web?healthy=true&index=8",
		}
		if lines := d.lines(); !slices.Equal(lines, want) {
			t.Errorf("asked %q", lines)
		}
	})
}

func TestWatchOfServices(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, script(stream("4",
			"id: 5\nevent: put\ndata: {\"name\":\"web\","+strings.ReplaceAll(instanceJSON[1:], "\n", "")+"\n\n"+
				"id: 6\nevent: delete\ndata: {\"name\":\"web\",\"id\":\"web-1\"}\n\n"), failure(410, "compacted")))
		var events []client.Event
		for change, err := range to(t, d).Watch(testkit.Context(t), client.WatchOptions{Services: true}) {
			if err == nil {
				events = append(events, change.Events...)
			}
		}
		if len(events) != 2 || events[0].Key != "web/web-1" || events[0].Instance.Port != 80 || events[0].Index != 5 ||
			events[1].Type != client.EventDelete || events[1].Key != "web/web-1" || events[1].Instance.ID != "web-1" {
			t.Errorf("events %+v", events)
		}
		d2 := newDouble(t, failure(410, "compacted"))
		for range to(t, d2).Watch(testkit.Context(t), client.WatchOptions{Service: "web", From: 3}) {
		}
		lines := append(d.lines(), d2.lines()...)
		if lines[0] != "GET /watch?services=true" || lines[2] != "GET /watch?from=3&service=web" {
			t.Errorf("asked %q", lines)
		}
	})
}

func TestKeepAliveRepeatsARegistrationWhoseResponseWasLost(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, script(hangUp, says(200, registered)))
		r, err := to(t, d).KeepAlive(testkit.Context(t), client.Service{Name: "web"}, client.KeepAliveOptions{})
		if err != nil {
			t.Fatal(err)
		}
		if err := r.Close(testkit.Context(t)); err != nil {
			t.Fatal(err)
		}
	})
}

func TestKeepAliveRegistersOnceAfterARestore(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const restored = `{"restore_index":100}`
		d := newDouble(t,
			script(withIndex("9", registered), says(200, restored), withIndex("101", registered), says(200, restored)))
		var again atomic.Int32
		r, err := to(t, d).KeepAlive(t.Context(), client.Service{Name: "web"}, client.KeepAliveOptions{
			OnRegister: func(client.RegisterResult) { again.Add(1) },
		})
		if err != nil {
			t.Fatal(err)
		}
		time.Sleep(3 * client.DefaultServiceTTL)
		err = r.Close(t.Context())
		if err != nil || again.Load() != 1 {
			t.Errorf("registered again %d times, %v", again.Load(), err)
		}
	})
}

func TestCloseStaysUnknownAfterTheRefusalOfAProxy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		d := newDouble(t, script(says(200, registered), hangUp, says(404, "no route"), says(200, "{}")))
		r, err := to(t, d).KeepAlive(t.Context(), client.Service{Name: "web"}, client.KeepAliveOptions{})
		if err != nil {
			t.Fatal(err)
		}
		err = r.Close(t.Context())
		if !errors.Is(err, client.ErrOutcomeUnknown) {
			t.Errorf("Close: %v", err)
		}
		_ = r.Close(t.Context())
	})
}
