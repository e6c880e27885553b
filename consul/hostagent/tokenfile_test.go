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
)

func TestTheAgentFollowsItsTokenFiles(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		ids := map[string]string{}
		replace := func(file, rules string) string {
			secret, id := f.token(rules, 0)
			require.NoError(t, os.WriteFile(file, []byte(secret), 0o600))
			if ids[file] != "" {
				f.do("DELETE", "/acl/tokens/"+ids[file], "").Want(200)
			}
			ids[file] = id
			return secret
		}
		const own, others = `{"hosts":{"a":"write"}}`, `{"services":{"":"write"},"keys":{"":"write"}}`
		h := f.newHost("a")
		s := &h.settings
		s.AgentFile, s.DefaultFile = filepath.Join(t.TempDir(), "agent"), filepath.Join(t.TempDir(), "default")
		s.Tokens.Agent, s.Tokens.Default = replace(s.AgentFile, own), replace(s.DefaultFile, others)
		h.start()

		h.Delete("/acl/self").Want(401, "unauthenticated")
		for _, logout := range []string{"/acl/self/", "//acl/self", "/acl/%73elf", "/acl/x/../self"} {
			h.Delete(logout).Want(404, "not_found")
		}
		index := h.Put("/kv/k", "v").Want(200).Index()
		waiting := h.begin("GET", fmt.Sprint("/v1/kv/k?wait=10s&index=", index), "")
		replace(s.DefaultFile, others)
		assert.Equal(t, 200, <-waiting)
		replace(s.DefaultFile, others)
		h.Put("/kv/k", "w").Want(200)
		replace(s.DefaultFile, others)
		h.register("web")
		replace(s.AgentFile, own)
		time.Sleep(time.Minute) // longer than the lease
		assert.Equal(t, "a/web", f.passing("web"))
	})
}

func TestANewTokenGetsNoNewShareOfTheHost(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		token := func(name string) []string {
			return as(f.do("POST", "/acl/tokens",
				fmt.Sprintf(`{"name":%q,"policies":["management"]}`, name)).Want(201).String("secret"))
		}
		// Twenty tenants fill the host, each with about twelve of the instances below.
		others := h.define(services(20)).settings.Definitions.Instances
		for i := range others {
			others[i].Token = fmt.Sprint(i, strings.Repeat("x", 200<<10))
		}
		require.NoError(t, h.reload())
		checks := strings.Repeat(`{"TTL":"1h"},`, 15) + `{"TTL":"1h"}`
		accepts := func(id int, name string) bool {
			body := fmt.Sprintf(`{"Name":"db","ID":"db%d","Checks":[%s]}`, id, checks)
			response := h.Put(register, body, token(name)...)
			return response.Status == 200
		}
		id := 0
		for ; accepts(id, "greedy"); id++ {
			require.Less(t, id, 20)
		}
		assert.True(t, accepts(id, "modest"))
	})
}
