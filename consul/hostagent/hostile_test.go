package hostagent_test

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/consul/catalog"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

const writeWeb = `{"services":{"web":"write"}}`

func TestAnInstanceHasTheTokenOfItsLastRegistration(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		f.changeACL(&command.Acl{Step: command.Acl_SET_POLICY, Id: acl.Anonymous, Rules: writeWeb})
		h := f.startHost("a")
		first, _ := f.token(writeWeb, 0)
		second, _ := f.token(writeWeb, 0)
		h.register("web", as(first)...)
		h.register("web", as(second)...)
		file, err := os.ReadFile(h.file())
		require.NoError(t, err)
		assert.Contains(t, string(file), second)

		h.put("service/register", definition("web", 81))
		file, err = os.ReadFile(h.file())
		require.NoError(t, err)
		assert.NotContains(t, string(file), second)
		assert.Contains(t, f.get("/v1/health/service/web"), `"Port":81`, "the policy anonymous allows it")
	})
}

func TestAFailedTTLCheckStaysCriticalAfterACrash(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		h.put("check/fail/service:web", "")
		time.Sleep(100 * time.Millisecond)
		h.kill()
		h.start()
		assert.Empty(t, f.passing("web"))
	})
}

func TestOneRecordHasTheIDOfACheck(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.put("service/register", `{"Name":"squatter","Check":{"CheckID":"service:db","TTL":"1h"}}`)
		h.put("check/register", `{"Name":"service:web","TTL":"1h"}`)
		require.NoError(t,
			h.define(`services = [{ name = "db" check { ttl = "1h" } }, `+
				`{ name = "web" check { ttl = "1h" } }]`).reload())
		h.put("check/pass/service:web", "")
		time.Sleep(5 * time.Second)
		h.traffic()
		time.Sleep(10 * time.Second)
		for _, e := range h.traffic() {
			assert.Equal(t, "PUT /hosts/a", e.request)
		}
		assert.Empty(t, f.passing("db"))
		assert.Equal(t, "a/web", f.passing("web"))
	})
}

func TestAScriptEndsWithItsFileAfterItsInstanceHasMoved(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a").define(`service { name = "job" check { args = ["true"] interval = "1h" } }`).start()
		h.put("service/register", `{"Name":"other","ID":"job"}`)
		require.NoError(t, h.define("").reload())
		assert.NotContains(t, h.get("/v1/agent/checks"), "script")
	})
}

func TestOtherNodesCannotOccupyTheStoredIDsOfAHost(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		a, b := f.startHost("a"), f.startHost("b")
		b.register("web")
		b.put("service/register", `{"Name":"web","ID":"web@a"}`)
		a.register("web")
		assert.ElementsMatch(t, []string{"a/web", "b/web", "b/web@a"}, strings.Fields(f.passing("web")))
	})
}

func TestARefusedDefinitionKeepsNoFailingInstanceInDiscovery(t *testing.T) {
	run(t, options{quota: 16 << 10}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		h.put("service/register", `{"Name":"web","Tags":["`+strings.Repeat(strings.Repeat("x", 2000)+`","`, 10)+`x"]}`)
		assert.Equal(t, "a/web", f.passing("web"))
		h.put("check/fail/service:web", "")
		assert.Empty(t, f.passing("web"))
	})
}

func TestStatusesChangeWhileTheLeaderHasLittleDiskSpace(t *testing.T) {
	var minFree int64
	run(t, options{minFree: &minFree}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		h.put("check/register", `{"Name":"disk","TTL":"1h","Status":"passing"}`)
		f.stopServers(f.cluster.Leader())
		minFree = 1 << 60
		f.startServers()
		time.Sleep(5 * time.Second)
		f.do("PUT", "/kv/a", `{"value":"a"}`).Want(503, "disk_full")
		for _, id := range []string{"service:web", "disk"} {
			h.put("check/warn/"+id, "")
			assert.Equal(t, "warning", f.check("a", id).Status, id)
		}
	})
}

// change sends a change of the host with a name past its agent, and returns the status.
func (f *fleet) change(name, field string) int {
	id := f.nodeID(name)
	return f.do("POST", "/hosts/"+name+"/changes", fmt.Sprintf(`{"id":%q,%s}`, id, field)).Status
}

func TestOnlyMaintenanceGetsTheReserveOfTheRegistry(t *testing.T) {
	run(t, options{quota: 64 << 10}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		h.cut.Store(true)
		const instance = `"instance":{"name":"web","id":"%[1]d","checks":[{"id":"%[2]s%[1]d","kind":"PASSIVE",` +
			`"status":"CRITICAL"}]}`
		n := 0
		for ; f.change("a", fmt.Sprintf(instance, n, "_service_Maintenance:")) == 200; n++ {
		}
		assert.Equal(t, 409, f.change("a", fmt.Sprintf(instance, n, "_service_maintenance:")))
		stored := `"instance":{"name":"web","id":"0","checks":[{"id":"_service_Maintenance:0","kind":"PASSIVE",` +
			`"status":"CRITICAL"},` +
			`{"id":"_service_maintenance:0","kind":"PASSIVE","status":"CRITICAL","notes":"` +
			strings.Repeat("x", 1500) + `"}]}`
		assert.Equal(t, 200, f.change("a", stored))
	})
}

func TestTheServersBoundTheChecksOfAHost(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		f.startHost("a").stop()
		b := new(command.Batch)
		for i := range catalog.MaxHostRecords - 1 {
			b.Parts = append(b.Parts, &command.Part{
				CheckSet: &command.CheckSet{
					Node:  "a",
					Check: &record.Check{Id: fmt.Sprint(i), Kind: record.Check_PASSIVE},
				},
			})
			if len(b.Parts) == command.MaxParts || i == catalog.MaxHostRecords-2 {
				_, err := f.cluster.Leader().Store.Apply(t.Context(), raftstore.Own("test", b))
				require.NoError(t, err)
				b = new(command.Batch)
			}
		}
		assert.Equal(t, 200, f.change("a", `"check":{"id":"last","kind":"PASSIVE"}`))
		assert.Equal(t, 409, f.change("a", `"check":{"id":"more","kind":"PASSIVE"}`))
		assert.Equal(t, 200, f.change("a", `"check":{"id":"last","kind":"PASSIVE","status":"PASSING"}`))
	})
}

func TestTheAgentStartsOnAFullDisk(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.newHost("a").define(`service { name = "db" }`).start()
		h.register("web")
		h.stop()
		inTheWay := h.file() + ".tmp" // each write fails
		require.NoError(t, os.MkdirAll(inTheWay+"/full", 0o700))
		time.Sleep(31 * time.Second)
		h.start()
		assert.Equal(t, "a/db", f.passing("db"))
		require.Error(t, h.define(`service { name = "db" port = 1 }`).reload())
		time.Sleep(time.Second)
		info, err := os.Stat(h.file())
		require.NoError(t, err)
		assert.Greater(t, time.Since(info.ModTime()), 30*time.Second, "the file still has the old statuses")
		require.NoError(t, os.RemoveAll(inTheWay))
	})
}
