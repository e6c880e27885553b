package hostagent_test

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"github.com/neogan74/konsul/fsm/command"
)

func TestAReloadNeedsWriteAccessToTheHost(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a").define(`check { name = "disk" ttl = "1h" }`)
		other, _ := f.token(`{"hosts":{"b":"write"},"services":{"":"write"},"checks":"write"}`, 0)
		for _, secret := range []string{"", "unknown", other} {
			h.Put("/v1/agent/reload", "", as(secret)...).Want(403)
		}
		assert.Zero(t, f.check("a", "disk"))

		own, id := f.token(`{"hosts":{"a":"write"}}`, 0)
		h.put("reload", "", as(own)...)
		assert.NotZero(t, f.check("a", "disk"), "the response waits for the catalog")
		f.changeACL(&command.Acl{Step: command.Acl_DELETE_TOKEN, Id: id})
		h.Put("/v1/agent/reload", "", as(own)...).Want(403)
	})
}

func TestADefinitionThatCannotBeServedAffectsOnlyWhatDependsOnIt(t *testing.T) {
	const (
		others = `service { name = "db" port = 1 } service { name = "db" port = 2 }`
		alias  = `service { name = "web" check { alias_service = "db" status = "passing" } }`
		metric = "konsul_host_definition_problems"
	)
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a").define(others + alias).start()
		assert.Equal(t, "a/db", f.passing("db"))
		assert.Equal(t, 2, f.entries("db")[0].Service.Port)
		assert.Empty(t, f.passing("web"))
		h.Put("/v1/agent/check/pass/service:web", "").Want(500)
		assert.Contains(t, h.logged(), "stays critical")
		assert.Equal(t, "2", h.metric(metric))

		h.define(others+` check { name = "far" alias_node = "b" }`).put("reload", "")
		assert.Contains(t, f.check("a", "konsul:definitions").Output, `check "far" stays critical`)
		assert.Empty(t, f.passing("db"), "it depends on the checks of its node")

		h.define("\n"+alias).put("reload", "")
		for _, id := range []string{"service:web", "konsul:definitions"} {
			assert.Contains(t, f.check("a", id).Output, "services.hcl:2: check", id)
		}
		h.stop()
		time.Sleep(time.Minute)
		h.start()
		assert.Equal(t, "passing", f.check("a", "konsul:definitions").Status)

		h.define(`service { name = "web" }`).put("reload", "")
		assert.Equal(t, "a/web", f.passing("web"))
		assert.Zero(t, f.check("a", "konsul:definitions"))
		assert.Equal(t, "0", h.metric(metric))
	})
}

func TestTheLogNamesSkippedFilesAtEachLoad(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a").define("")
		h.settings.Definitions.Skipped = []string{"web.json.txt"}
		h.start()
		assert.Equal(t, 1, strings.Count(h.logged(), "web.json.txt"))
		assert.NoError(t, h.reload())
		assert.Equal(t, 2, strings.Count(h.logged(), "web.json.txt"))
	})
}

func TestAnAgentNeedsAnAddressThatDNSCanServe(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		h.cfg.Address += "\r"
		assert.ErrorContains(t, h.tryStart(), "neither an IP address nor a host name")
	})
}
