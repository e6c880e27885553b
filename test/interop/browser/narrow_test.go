package browser

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/test/harness"
)

// TestNoPageIsCut looks at every page with long names, ids and outputs that have no place to break.
func TestNoPageIsCut(t *testing.T) {
	harness.Parallel(t)
	secret := strings.TrimSpace(harness.NewSecret())
	c := startNodes(t, 1, secret, "KONSUL_BACKUP_DESTINATION", t.TempDir())
	const (
		name   = "paymentreconciliationworkerproductioneucentral1"
		id     = name + "7d9f8b6c5d4e3f2a"
		host   = "ip1021314217.eucentral1.compute.internal.example.com"
		key    = "config/" + name + "/spring.datasource.hikari.maximumPoolSize"
		output = "Get https://" + host + ":8443/actuator/health/readiness: context deadline exceeded"
	)
	writer := c.api.WithToken(c.token(name, output, client.Rules{Keys: map[string]client.Level{key: "write"}}))
	written, err := writer.Put(c.Context(), key, []byte(output))
	require.NoError(c, err)
	session, err := c.api.CreateSession(c.Context(), client.SessionSpec{Name: id, TTL: time.Hour})
	require.NoError(c, err)
	c.ok(c.api.Acquire(c.Context(), key+"/lock", nil, session.ID))
	rule := client.LoginRule{
		Issuer:   "https://" + host,
		Audience: "konsul",
		Claims:   map[string]string{"sub": id},
		Policies: []string{name},
	}
	c.ok(c.api.ACL().SetLoginRule(c.Context(), name, rule))
	c.signIn(secret)
	c.js(`const r = await fetch('/v1/catalog/register', {method: 'PUT', body: a, headers: {'X-Consul-Token': b}}); `+
		`if (!r.ok) throw await r.text()`,
		fmt.Sprintf(`{"Node":%[1]q,"Address":"2001:db8:85a3:1234:5678:8a2e:370:7334","NodeMeta":{"image":%[3]q},
			"Service":{"Service":%[2]q,"ID":%[3]q,"Address":%[1]q,"Port":8443,"Tags":[%[3]q],"Meta":{"pod":%[3]q}},
			"Checks":[{"Name":%[3]q,"ServiceID":%[3]q,"Status":"critical","Output":%[4]q},
			{"Name":%[2]q,"Status":"warning","Output":%[4]q}]}`,
			host, name, id, output), secret)
	c.open("backups", "Take a backup")
	c.submit("Take a backup", "Restore this backup")

	for _, page := range []struct{ name, path, text string }{
		{"overview", "", name},
		{"keys", "keys?prefix=config/" + name + "/", "hikari"},
		{"search", "keys?q=HIKARI", key},
		{"key", "keys/key?key=" + key, "Changed at"},
		{"editor", "keys/edit?key=" + key, "Flags"},
		{"delete-folder", "keys/delete-folder?prefix=config/", key},
		{"new-key", "keys/new?key=" + key, "Flags"},
		{"history", "keys/history?key=" + key, "by " + name},
		{"activity", "activity", key},
		{"early-activity", "activity?at=100h", "The list is incomplete"},
		{"change", fmt.Sprint("activity/change?values=shown&index=", written.ModifyIndex), key},
		{"services", "services", name},
		{"service", "services/service?name=" + name, output},
		{"instance", "services/instance?name=" + name + "&id=" + id, output},
		{"nodes", "nodes", output},
		{"node", "nodes/node?name=" + host, output},
		{"sessions", "sessions", key},
		{"backups", "backups", "Increments"},
		{"access", "access", output},
		{"too-early", "keys?at=100h", "does not go back that far"},
	} {
		c.open(page.path, page.text)
		c.js(`for (const details of all('details')) details.open = true`)
		c.look("long-" + page.name)
		require.Empty(c,
			c.js(`return all('td + td:not([data-label], [colspan])').map(td => td.innerText.trim()).join('')`),
			"cells without a label")
	}
}
