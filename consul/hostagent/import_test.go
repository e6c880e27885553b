package hostagent_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/consul/hostagent"
	"github.com/neogan74/konsul/internal/testkit"
)

// consulAgent writes a definition file and the data directory of a Consul agent.
func (h *host) consulAgent(definitions string, files map[string]string) hostagent.Import {
	t := h.f.t
	t.Helper()
	dir := t.TempDir()
	files["serf/local.snapshot"] = ""
	files["conf/consul.hcl"] = definitions
	for name, text := range files {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(text), 0o600))
	}
	h.define(definitions)
	return hostagent.Import{
		ConsulDir: dir,
		ConfigDir: filepath.Join(dir, "conf"),
		DataDir:   h.cfg.DataDir,
		Scripts:   true,
	}
}

// runImport returns the problems.
func (h *host) runImport(im hostagent.Import) string {
	h.f.t.Helper()
	all, err := im.Run()
	require.NoError(h.f.t, err)
	if !im.DryRun {
		require.NoError(h.f.t, os.Chtimes(h.file(), time.Time{}, time.Now())) // the kernel has the real time
	}
	return strings.Join(all.Problems, "\n")
}

func savedCheck(id, service, definition string) string {
	return fmt.Sprintf(`{"Check":{"CheckID":%q,"ServiceID":%q,"Notes":"new disk"},"ChkType":%s}`,
		id, service, definition)
}

func TestImportedRecordsBehaveLikeRegistrations(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		h.settings.Tokens.Agent, _ = f.token(`{"hosts":{"a":"write"}}`, 0)
		web, _ := f.token(webRules, 0)
		const ttl = `{"TTL":10000000000,"Status":"passing"}`
		const result = `{"CheckID":%q,"Status":"passing","Expires":%d}`
		im := h.consulAgent(fmt.Sprintf(`data_dir = "d" service { name = "web" token = %q }`, web), map[string]string{
			"services/1":     fmt.Sprintf(`{"Token":%q,"Service":{"ID":"fresh","Service":"web"}}`, web),
			"services/2":     fmt.Sprintf(`{"Token":%q,"Service":{"ID":"stale","Service":"web"}}`, web),
			"services/3.tmp": "{",
			"checks/1":       savedCheck("fresh", "fresh", ttl),
			"checks/2":       savedCheck("stale", "stale", ttl),
			"checks/3":       savedCheck("_service_maintenance:web", "web", "null"),
			"checks/state/1": fmt.Sprintf(result, "fresh", time.Now().Unix()+5),
			"checks/state/2": fmt.Sprintf(result, "stale", time.Now().Unix()-5),
		})
		require.Empty(t, h.runImport(im))
		h.start()
		require.NoError(t, h.reload())
		assert.Equal(t, "a/fresh a/stale a/web", f.registered("web"))
		assert.Equal(t, "a/fresh", f.passing("web"))
		assert.Equal(t, h.cfg.Address, f.addresses("web"))
		time.Sleep(11 * time.Second)
		assert.Empty(t, f.passing("web"), "the TTL runs")

		h.put("service/maintenance/web?enable=false", "", as(web)...)
		h.put("service/deregister/stale", "", as(web)...)
		h.stop()
		_, err := im.Run()
		require.ErrorContains(t, err, "exists already")
		h.start()
		assert.Equal(t, "a/fresh a/web", f.registered("web"))
		assert.Equal(t, "a/web", f.passing("web"))
		assert.NotContains(t, h.logged(), "host-agent import")
		assert.NotContains(t, h.logged(), "removed a record")
	})
}

func TestANodeInMaintenanceArrivesBeforeItsInstances(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		files := map[string]string{
			"checks/1": savedCheck("_node_maintenance", "", "null"),
			"checks/2": savedCheck("disk", "", `{"TTL":10000000000}`), // one check could be first by chance
		}
		for i := range 20 {
			files[fmt.Sprint("services/", i)] = fmt.Sprintf(`{"Service":{"ID":"web%d","Service":"web"}}`, i)
		}
		require.Empty(t, h.runImport(h.consulAgent("", files)))
		h.start()
		type created struct {
			Notes       string
			CreateIndex uint64
		}
		checks := decode[[]created](t, f.get("/v1/health/state/critical"))
		require.Len(t, checks, 2)
		assert.Equal(t, "new disk", checks[0].Notes)
		for _, in := range decode[[]created](t, f.get("/v1/catalog/service/web")) {
			assert.Greater(t, in.CreateIndex, max(checks[0].CreateIndex, checks[1].CreateIndex))
		}
		h.put("check/pass/disk", "")
		assert.Empty(t, f.passing("web"))
		h.put("maintenance?enable=false", "")
		assert.Len(t, strings.Fields(f.passing("web")), 20)
	})
}

func TestTheImportNamesWhatCannotMove(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a")
		const script = `{"ScriptArgs":["true"],"Interval":1000000000}`
		im := h.consulAgent(`
			watches = [{ type = "nodes" }]
			service { name = "db" connect { sidecar_service {} } }
			check { id = "of-file" args = ["true"] interval = "1s" }`,
			map[string]string{
				"services/1": `{"Service":{"Service":"web"}}`,
				"services/2": `{"Service":{"Service":"db"}}`,
				"services/3": `{"Service":{"Service":"other","Namespace":"team"}}`,
				"services/4": "{",
				"checks/1":   savedCheck("of-web", "web", script),
				"checks/2":   savedCheck("of-node", "", script),
				"checks/3":   savedCheck("orphan", "gone", "null"),
				"checks/4":   savedCheck("empty", "web", "null"),
				"checks/5":   savedCheck("hourly", "web", `{"TTL":"1h","DeregisterCriticalServiceAfter":"1m"}`),
				"checks/6": savedCheck("slow", "web",
					`{"TCP":"`+testkit.Addr(t)+`","Interval":"10m","SuccessBeforePassing":2,`+
						`"DeregisterCriticalServiceAfter":"1m"}`),
			})
		im.DryRun = true
		problems := h.runImport(im)
		for _, want := range []string{
			"watches do not run", "the sidecar is omitted", `"db" is replaced`, `"other" is omitted`,
			"4:1: the file is omitted",
			`"of-web" stays critical`, `"of-node" stays critical`, `"orphan" is omitted`,
			`"empty" stays critical`,
			`"hourly" may deregister`, `"slow" may deregister`,
		} {
			assert.Contains(t, problems, want)
		}
		assert.NoDirExists(t, im.DataDir)
		_, err := hostagent.Import{ConsulDir: im.ConfigDir, DataDir: im.DataDir}.Run()
		require.ErrorContains(t, err, "name the data_dir")

		im.DryRun = false
		assert.Equal(t, problems, h.runImport(im))
		h.define("").start()
		assert.NotContains(t, h.get("/v1/agent/checks"), `"Type":"script"`)
		assert.Equal(t, "critical", f.check("a", "of-web").Status)
		assert.Empty(t, f.registered("db"), "it has left with its file")
		time.Sleep(2 * time.Minute)
		assert.Contains(t, h.logged(), "critical for too long: service=web")
	})
}

func TestAnAgentDoesNotStartBeforeTheImport(t *testing.T) {
	for _, saved := range []string{"services", "checks"} {
		t.Run(saved, func(t *testing.T) {
			run(t, options{}, func(t *testing.T, f *fleet) {
				h := f.newHost("a")
				im := h.consulAgent("", map[string]string{})
				definitions := fmt.Sprintf("data_dir = %q", im.ConsulDir)
				f.newHost("fresh").define(definitions).start() // Consul has saved nothing yet

				require.NoError(t, os.Mkdir(filepath.Join(im.ConsulDir, saved), 0o700))
				h.define(definitions)
				for range 2 { // systemd tries again
					require.ErrorContains(t, h.tryStart(), "konsul host-agent import "+im.ConsulDir)
				}
				h.runImport(im)
				h.start()
			})
		})
	}
}

// With tokens the servers remove the instance, and without them the agent does.
func TestAnAgentWithoutTheImportNamesWhatItRemoves(t *testing.T) {
	for _, acl := range []bool{false, true} {
		t.Run(fmt.Sprint("acl=", acl), func(t *testing.T) {
			run(t, options{acl: acl}, func(t *testing.T, f *fleet) {
				const node = `{"Node":"a","Address":"192.0.2.1","Service":{"Service":%q},` +
					`"Check":{"CheckID":"_node_maintenance"}}`
				f.do("PUT", "/v1/catalog/register", fmt.Sprintf(node, "web")).Want(200)
				f.do("PUT", "/v1/catalog/register", fmt.Sprintf(node, "exporter")).Want(200)
				h := f.newHost("a").define(`data_dir = "d" service { name = "web" }`)
				if acl {
					h.settings.Tokens.Agent, _ = f.token(`{"hosts":{"a":"write"}}`, 0)
					h.settings.Tokens.Default, _ = f.token(webRules, 0)
				}
				log := h.start().logged()
				assert.Contains(t, log, "service=exporter")
				assert.Contains(t, log, "check=_node_maintenance")
				assert.NotContains(t, log, "service=web")
			})
		})
	}
}

// The import runs as root, and the agent's user may own the directory.
func TestTheImportFollowsNoLink(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		im := f.newHost("a").consulAgent("", map[string]string{})
		target := filepath.Join(t.TempDir(), "target")
		for _, name := range []string{"host.json.tmp", "host.lock"} {
			im.DataDir = t.TempDir()
			require.NoError(t, os.Symlink(target, filepath.Join(im.DataDir, name)))
			_, err := im.Run()
			assert.Equal(t, name == "host.lock", err != nil, "%s: %v", name, err)
			assert.NoFileExists(t, target)
		}
	})
}
