package browser

import (
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

func TestConsole(t *testing.T) {
	harness.Parallel(t)
	c := start(t, "")
	c.step("empty pages", emptyPages)
	c.step("hostile keys", hostile)
	c.step("editing", editing)
	c.step("broken file", brokenFile)
	c.step("activity", activity)
	c.step("values", values)
	c.step("services", services)
	c.step("health", health)
	c.step("expired service", expiredService)
	c.step("sessions", sessions)
	c.step("overview", overview)
	c.step("killed leader", killedLeader)
}

// BenchmarkOverview bounds the time to load the overview while it lists failing services.
func BenchmarkOverview(b *testing.B) {
	c := start(b, "")
	services(c)
	health(c)
	overview(c)
}

func TestConsoleWithTokens(t *testing.T) {
	harness.Parallel(t)
	secret := strings.TrimSpace(harness.NewSecret())
	c := start(t, secret)
	c.open("access", "Secret of a token")
	c.fill("[name=secret]", "wrong")
	c.submit("Sign in", "Nothing was changed:")
	c.look("sign-in")
	c.signIn(secret)
	require.Equal(t, ",401",
		c.js(`const {status} = await fetch('/kv'); if (status >= 500) throw status; return [document.cookie, status]`))
	c.step("backups", backups)
	c.step("access", access)
}

func (c *console) signIn(secret string) {
	c.open("sign-in", "Secret of a token")
	c.fill("[name=secret]", secret)
	c.submit("Sign in", "You are signed in")
}

func services(c *console) {
	c.ok(c.api.Register(c.Context(), client.Service{Name: "db", Address: "10.0.0.9", Port: 5432}))
	c.ok(c.api.Register(c.Context(), client.Service{
		Name: "web", ID: "web-1", Address: "10.0.0.1", Port: 80, TTL: time.Hour, Tags: []string{"prod"},
		Meta: map[string]string{"zone": "a"}, Checks: []client.CheckSpec{{TTL: time.Hour}},
	}))
	testkit.Eventually(c, "a report", func() error {
		return c.api.UpdateCheck(c.Context(), "web", "web-1", "ttl", "passing", markup)
	})
	c.node = c.cluster.Nodes[2] // the client begins with the first
	c.open("services", "db")
	c.look("services")
	c.fill("[name=q]", "zone=a")
	c.submit("Search", "web")
	require.Equal(c, "web", c.js(`return all('td a').map(a => a.innerText)`))
	c.submit("web", "10.0.0.1:80")
	c.submit("web-1", markup)
	c.look("instance")
	healthy := func(want ...string) {
		names, err := c.api.Services(c.Context(), client.Healthy())
		require.NoError(c, err)
		require.Equal(c, want, names)
	}
	c.submit("Take out of rotation", "Put back in rotation")
	healthy("db")
	c.submit("Put back in rotation", "Take out of rotation")
	healthy("db", "web")
	c.press("Deregister")
	c.submit("Deregister web-1", "is deregistered")
	healthy("db")
}

// health follows a failing instance among 40 to the check of its node.
func health(c *console) {
	for i := range 40 {
		instance, node := "passing", "passing"
		switch i {
		case 17:
			instance = "warning"
		case 25:
			instance = "critical"
		case 38:
			node = "critical"
		}
		body := fmt.Sprintf(`{"Node":"host-%02d","Address":"10.0.1.%[1]d","NodeMeta":{"rack":"r1"},
			"Service":{"ID":"shop-%02[1]d","Service":"shop","Port":8080},
			"Checks":[{"Name":"ready","ServiceID":"shop-%02[1]d","Status":%[2]q,"Output":%[3]q},
			{"Name":"disk","Status":%[4]q,"Output":"97%% of /var used"}]}`,
			i, instance, markup, node)
		c.js(`const r = await fetch('/v1/catalog/register', {method: 'PUT', body: a}); if (!r.ok) throw await r.text()`,
			body)
	}
	first := `return all('td:first-child a').slice(0, 4).map(a => a.innerText)`
	c.open("services", "2 critical, 1 warning, 37 passing")
	c.look("failing-services")
	c.submit("shop", "Node check disk is critical")
	require.Equal(c, "shop-25,shop-38,shop-17,shop-00", c.js(first))
	c.look("service")
	c.js(`if (all('tr')[3].getBoundingClientRect().bottom > innerHeight) throw 'a failing instance is ` +
		`below the window'`)
	c.fill("[name=q]", "host-38")
	c.submit("Filter", "shop-38")
	require.Equal(c, "shop-38", c.js(first))
	c.submit("host-38", "rack=r1")
	c.look("node")
	c.submit("Nodes", "Failing nodes come first")
	require.Equal(c, "host-38", c.js(`return $('td a').innerText`))
	c.look("nodes")
	c.submit("konsul-cluster", "is not a machine")
	c.look("shared-node")
}

// expiredService follows a service whose heartbeats have stopped from the overview to its
// dismissal.
func expiredService(c *console) {
	c.ok(c.api.Register(c.Context(), client.Service{Name: "payments", Address: "10.0.0.7", Port: 80, TTL: time.Second}))
	times := map[string]bool{}
	for _, node := range c.cluster.Nodes {
		c.node = node
		c.open("", "One service is down")
		times[c.js(`return $('#services-down time').dateTime`)] = true
	}
	require.Len(c, times, 1, "all nodes show the same time")
	c.see("One service is degraded")
	c.look("services-down")
	c.submit("payments", "All instances have expired")
	c.look("expired-service")
	c.submit("Dismiss this service", "The service is deregistered")
	require.NotContains(c, c.js(`return $('main').innerText`), "payments")
}

func sessions(c *console) {
	s, err := c.api.CreateSession(c.Context(), client.SessionSpec{Name: "nightly report", TTL: time.Hour})
	require.NoError(c, err)
	held, err := c.api.Acquire(c.Context(), "jobs/nightly", nil, s.ID)
	require.NoError(c, err)
	c.open("keys/key?key=jobs/nightly", s.ID)
	c.edit("jobs/nightly")
	c.fill("textarea", "edited")
	c.save("The key is saved")
	require.Equal(c, s.ID, c.has("jobs/nightly", "edited").Session)
	c.open("sessions", "jobs/nightly")
	require.Equal(c, fmt.Sprint(held.LockIndex), c.js(`return $('td:last-child').innerText`))
	c.press("End this session")
	c.look("sessions")
	c.submit("End the session", "No sessions")
	require.Empty(c, c.has("jobs/nightly", "edited").Session)
}

func backups(c *console) {
	c.put("kept", "before")
	c.open("backups", "No backups")
	c.submit("Take a backup", "Restore this backup")
	c.put("kept", "after")
	fetch := `const r = await fetch($(a).href); if (!r.ok) throw r.status;
		return btoa(String.fromCharCode(...new Uint8Array(await r.arrayBuffer())))`
	file, err := os.ReadFile(filepath.Join(c.node.Dir, "backups", c.js(`return $('h2').innerText`)))
	require.NoError(c, err)
	require.Equal(c, base64.StdEncoding.EncodeToString(file), c.js(fetch, "section a"))
	require.Equal(c, base64.StdEncoding.EncodeToString(file[:6]), c.js(fetch, "form a")[:8])
	c.press("Restore this backup")
	c.fill("[open] input", "wrong")
	c.submit("Replace all data", "type the first eight")
	c.has("kept", "after")
	c.look("backups")
	c.fill("[open] input", c.js(`return $('[open] code').innerText`))
	c.submit("Replace all data", "The backup is restored")
	c.has("kept", "before")
}

func access(c *console) {
	c.put("app/a", "1")
	c.put("hidden", "1")
	c.open("access", "New policy")
	c.press("New policy")
	c.fill("#policy [name=name]", "app")
	c.submit("Create the policy", "The policy is saved")
	c.open("access", "New policy")
	c.fill("#token [name=policies]", "app")
	c.submit("Create a token", "shown only once")
	c.look("access")
	secret := c.js(`return $('#secret').innerText`)
	c.submit("Sign out", "You are signed out")
	c.open("keys", "Secret of a token")
	c.signIn(secret)
	c.see("app/")
	c.open("", "app/")
	require.Equal(c, "Keys,Activity,Access", c.js(`return all('header nav a').map(a => a.innerText)`))
	require.Equal(c, "app/", c.js(`return $('.tree').innerText.trim()`))
	c.open("keys/key?key=hidden", "does not allow it")
	c.look("error")
	c.open("access", "Your rules from app")
	c.fill("#check [name=name]", "app/a")
	c.submit("Check", "Allowed")
	c.fill("#check [name=level]", "write")
	c.submit("Check", "Denied")
}
