package hostagent_test

import (
	"fmt"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
)

const leave = "/v1/agent/leave"

func (h *host) hasLeft() bool {
	select {
	case <-h.agent.Left():
		return true
	default:
		return false
	}
}

func TestAHostLeavesAndReturns(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		id, session := f.nodeID("a"), h.session()
		withoutChecks := h.Put("/v1/session/create", `{"NodeChecks":[]}`).Want(200).String("ID")
		f.place("db", command.MaxParts) // too many for one entry

		h.Put(leave, "").Want(200)
		assert.True(t, h.hasLeft())
		for range 2 { // before and after the removal
			delayed := fmt.Sprintf(`{"id":%q,"address":"192.0.2.1","version":1,"revive":true}`, id)
			f.leader().PutJSON("/hosts/a", delayed).Want(409)
			for _, id := range []string{id, ""} {
				f.do("POST", "/hosts/a/changes",
					fmt.Sprintf(`{"id":%q,"instance":{"name":"web","id":"late"}}`, id)).Want(409)
			}
			assert.Empty(t, f.passing("web")+f.passing("db"))
			time.Sleep(4 * time.Second)
			assert.Empty(t, f.registered("web")+f.registered("db"))
			f.do("GET", "/services/web", "").Want(404) // it is not down
			assert.NotContains(t, f.get("/v1/catalog/nodes"), `"Node":"a"`)
			assert.False(t, f.hasSession(session))
			assert.False(t, f.hasSession(withoutChecks))
		}

		h.stop()
		h.start()
		assert.Equal(t, "a/web", f.passing("web"))

		// This start comes before the leader has removed the host.
		require.NoError(t, h.agent.Leave())
		h.stop()
		h.start()
		time.Sleep(2 * time.Second)
		assert.Equal(t, "a/web", f.passing("web"))
		h.stop()
		time.Sleep(15 * time.Second)
		assert.Equal(t, "a/web", f.registered("web"), "a plain stop is no leave")
	})
}

func TestALeaveNeedsWriteAccessToTheHost(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		body := fmt.Sprintf(`{"id":%q,"address":"192.0.2.1"}`, f.nodeID("a"))
		h.Put(leave, "").Want(403)
		for _, rules := range []string{
			`{"services":{"":"write"},"checks":"write"}`, `{"hosts":{"a":"read","b":"write"}}`,
		} {
			secret, _ := f.token(rules, 0)
			h.Put(leave, "", as(secret)...).Want(403)
			f.leader().Post("/hosts/a/leave", body, as(secret)...).Want(403)
		}
		deleted, id := f.token(`{"hosts":{"a":"write"}}`, 0)
		h.get("/v1/agent/self", as(deleted)...)
		f.do("DELETE", "/acl/tokens/"+id, "").Want(200)
		h.Put(leave, "", as(deleted)...).Want(403)
		assert.False(t, h.hasLeft())

		h.register("web", as(f.admin)...)
		h.Put(leave, "", as(h.settings.Tokens.Agent)...).Want(200)
		time.Sleep(2 * time.Second)
		assert.Empty(t, f.registered("web"))
	})
}

func TestALeaveRemovesNoOtherHost(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		owner, clone := f.startHost("a"), f.newHost("a")
		owner.register("web")
		require.NoError(t, os.CopyFS(clone.cfg.DataDir, os.DirFS(owner.cfg.DataDir)))
		assert.ErrorContains(t, clone.start().agent.Leave(), "the host at 192.0.2.1")
		f.startHost("a").Put(leave, "").Want(200)
		assert.Equal(t, "a/web", f.passing("web"))
	})
}

func TestALeaveWithoutServersStopsTheAgent(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		h.register("web")
		h.cut.Store(true)
		assert.Contains(t, string(h.Put(leave, "").Want(500).Body), "when its lease expires")
		assert.True(t, h.hasLeft())
		h.cut.Store(false)
		time.Sleep(13 * time.Second)
		assert.Empty(t, f.passing("web"))
	})
}
