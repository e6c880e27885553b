package browser

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

const (
	goodConfig = "database:\n  host: db.internal\n  pool: 20\npayments:\n  timeout: 5s\nlog-level: info\n"
	badConfig  = "database:\n  host: db.staging\n  pool: 20\n  trace: true\nlog-level: info\n"
)

// TestIncident follows the person on call from a service that is down to the undo of its cause.
func TestIncident(t *testing.T) {
	harness.Parallel(t)
	c := start(t, strings.TrimSpace(harness.NewSecret()))
	// Without this policy the overview has a warning.
	c.ok(c.api.ACL().SetPolicy(c.Context(), "dns", "", client.Rules{Services: map[string]client.Level{"": "read"}}))
	shop := map[string]client.Level{"shop/": "write"}
	pipeline := c.token("deploy", "CI pipeline of the shop", client.Rules{Keys: shop})
	onCall := c.token("maria", "on call", client.Rules{
		Keys:     shop,
		Services: map[string]client.Level{"": "write"},
		Cluster:  "read",
		ACL:      "read",
	})
	c.apply(pipeline, goodConfig, "Configure the checkout")
	c.startCheckout()
	c.waitForCheckout(true)
	c.ok(c.api.WithToken(onCall).Put(c.Context(), "shop/banner", []byte("Winter sale")))

	c.apply(pipeline, badConfig, "Tune the database settings")
	c.waitForCheckout(false)
	c.ok(c.api.WithToken(onCall).Put(c.Context(), "shop/checkout/log-level", []byte("debug")))

	c.signIn(onCall)
	c.open("", "One service is down")
	require.Regexp(c, `(?s)checkout.*since.*UTC`, c.js(`return $('#services-down').innerText`))
	c.look("incident-1-overview")
	c.follow(`#services-down a[href^="activity"]`, "Show the difference")
	require.Regexp(c, `(?s)UTC.*by deploy.*updated\s+shop/checkout/database/host`,
		c.js(`return $('.changes li').innerText`))
	require.NotContains(c, c.js(`return document.body.innerHTML`), "db.staging")
	c.look("incident-2-activity")
	c.follow(".changes .actions a", "Undo this change?")
	require.Equal(c, "db.internal,db.staging", c.js(`return [$('del').textContent, $('ins').textContent]`))
	c.look("incident-3-change")
	c.submit("Undo this change", "is undone")
	require.Contains(c, c.js(`return $('.changes li').innerText`), "by maria")
	require.NotContains(c, c.js(`return $('main').innerText`), "This is the past")
	c.look("incident-4-undone")

	c.has("shop/checkout/payments/timeout", "5s")
	c.has("shop/checkout/log-level", "debug")
	c.lacks("shop/checkout/database/trace")
	c.waitForCheckout(true)
	c.submit("Overview", "Failure tolerance")
	c.js(`if ($('#services-down')) throw 'a service is down'`)
	c.open("keys/history?key=shop/checkout/database/host", "by maria")
	c.look("incident-5-history")

	// The command that the page shows works too: it undoes the undo.
	c.open("activity", "by maria")
	c.follow(".changes .actions a", "Undo this change?")
	command := strings.Fields(c.js(`return $('.command').innerText`))
	c.konsul(onCall, append(command[1:], "--yes")...)
	c.has("shop/checkout/database/host", "db.staging")
}

func TestMergeOfAFileThatWasEditedAgain(t *testing.T) {
	harness.Parallel(t)
	c := start(t, "")
	for _, value := range []string{"good\nb\nc", "bad\nb\nc", "bad\nb\nlater"} {
		c.ok(c.api.Put(c.Context(), "file", []byte(value)))
	}
	c.open("activity", "Show the difference")
	c.follow(".changes li:nth-child(2) .actions a", "Merge with later edits")
	c.submit("Undo this change", "Nothing is stored yet")
	c.look("merge-review")
	c.ok(c.api.Put(c.Context(), "file", []byte("bad\nb\nunseen")))
	c.submit("Undo this change", "not undone")
	c.submit("Undo this change", "unseen")
	c.submit("Undo this change", "is undone")
	c.has("file", "good\nb\nunseen")
}

// token creates a token with its own policy, and returns its secret.
func (c *console) token(id, description string, rules client.Rules) string {
	c.Helper()
	c.ok(c.api.ACL().SetPolicy(c.Context(), id, description, rules))
	token, err := c.api.ACL().CreateToken(c.Context(), client.TokenSpec{
		ID:          id,
		Description: description,
		Policies:    []string{id},
	})
	require.NoError(c, err)
	return token.Secret
}

// konsul runs the command line with the secret of a token.
func (c *console) konsul(secret string, args ...string) {
	c.Helper()
	cmd := exec.CommandContext(c.Context(), c.node.Binary(), args...)
	cmd.Env = []string{"KONSUL_HTTP_ADDR=" + c.cluster.Addresses(), "KONSUL_TOKEN=" + secret}
	output, err := cmd.CombinedOutput()
	require.NoError(c, err, "%s", output)
}

// apply makes a YAML document the configuration of the service checkout.
func (c *console) apply(secret, config, message string) {
	c.Helper()
	file := filepath.Join(c.TempDir(), "checkout.yaml")
	require.NoError(c, os.WriteFile(file, []byte(config), 0o600))
	c.konsul(secret, "kv", "apply", "--prefix", "shop/checkout/", "--prune", "--yes", "-m", message, file)
}

// startCheckout runs a service that is healthy only while its configuration has the right database.
func (c *console) startCheckout() {
	c.Helper()
	var connected atomic.Bool
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, err := c.api.Get(r.Context(), "shop/checkout/database/host")
		if err == nil { // a failed read must not begin the outage before its cause
			connected.Store(string(host.Value) == "db.internal")
		}
		if !connected.Load() {
			http.Error(w, "cannot connect to the database", http.StatusServiceUnavailable)
		}
	}))
	c.Cleanup(server.Close)
	c.ok(c.api.Register(c.Context(), client.Service{
		Name:    "checkout",
		Address: "127.0.0.1",
		Port:    8080,
		Checks:  []client.CheckSpec{{HTTP: server.URL, Interval: time.Second}},
	}))
}

func (c *console) waitForCheckout(healthy bool) {
	c.Helper()
	testkit.Until(c, fmt.Sprint("checkout with healthy = ", healthy), func() bool {
		names, err := c.api.Services(c.Context(), client.Healthy())
		return err == nil && healthy == (len(names) == 1)
	})
}
