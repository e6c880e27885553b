package hostagent_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/consul/hostagent"
	"github.com/neogan74/konsul/internal/testkit"
)

// machine has addresses. It reaches the servers from the first one.
type machine struct{ addresses atomic.Pointer[[]string] }

func (m *machine) assign(addresses ...string) { m.addresses.Store(&addresses) }

func (m *machine) list() (all []net.Addr, _ error) {
	for _, address := range *m.addresses.Load() {
		all = append(all, &net.IPNet{IP: net.ParseIP(address)})
	}
	return all, nil
}

func (m *machine) choose(context.Context) (string, error) { return (*m.addresses.Load())[0], nil }

func TestAHostFollowsItsAddress(t *testing.T) {
	testkit.Long(t)
	for name, tokens := range map[string]bool{"with tokens": true, "without": false} {
		t.Run(name, func(t *testing.T) { run(t, options{acl: tokens}, followAddress) })
	}
}

func followAddress(t *testing.T, f *fleet) {
	t.Helper()
	h, m := f.newHost("a"), new(machine)
	m.assign("192.0.2.1")
	h.cfg.Network = hostagent.Network{Addresses: m.list, Choose: m.choose}
	h.settings.Tokens.Agent, _ = f.token(`{"hosts":{"a":"write"}}`, 0)
	h.settings.Tokens.Default, _ = f.token(`{"services":{"":"write"},"sessions":"write"}`, 0)
	h.start().register("web")
	h.put("service/register", `{"Name":"db","Address":"192.0.2.1"}`)
	session := h.session()
	assert.Contains(t, f.get("/v1/health/service/web"),
		`{"lan":"192.0.2.1","lan_ipv4":"192.0.2.1","wan":"192.0.2.1","wan_ipv4":"192.0.2.1"}`)

	m.assign("2001:db8::1")
	time.Sleep(5 * time.Second)
	m.assign("2001:db8::1", "192.0.2.1")
	time.Sleep(16 * time.Second)
	assert.Equal(t, "192.0.2.1", f.addresses("web"), "neither a short loss nor a new route moves the host")
	assert.True(t, f.hasSession(session))

	m.assign("169.254.0.1")
	time.Sleep(16 * time.Second)
	assert.Empty(t, f.passing("web"))

	m.assign("2001:db8::1")
	time.Sleep(2 * time.Second)
	require.NoError(t, h.define(`service { name = "web" id = "file" }`).reload())
	assert.Equal(t, "a/file a/web", f.passing("web"))
	assert.Equal(t, "2001:db8::1", f.addresses("web"))
	assert.NotContains(t,
		f.get("/v1/health/service/web")+f.get("/services/web")+h.get("/v1/agent/self", as(f.admin)...), "192.0.2.1")
	assert.Contains(t, f.get("/v1/catalog/node/a"), `"lan_ipv6":"2001:db8::1"`)
	assert.Contains(t, h.logged(), "first=db")
	assert.NoError(t, h.failure())
}

func TestAHostWithAFixedAddressWaitsForIt(t *testing.T) {
	run(t, options{}, func(t *testing.T, f *fleet) {
		m := new(machine)
		m.assign("192.0.2.1")
		fixed := f.newHost("fixed")
		for _, h := range []*host{fixed, f.newHost("nat")} {
			h.cfg.Network.Addresses = m.list
			h.start().register("web")
		}
		m.assign("192.0.2.50")
		time.Sleep(20 * time.Second)
		assert.Equal(t, "nat/web", f.passing("web"))
		assert.Contains(t, fixed.logged(), "another --advertise-addr")
		m.assign("192.0.2.1")
		time.Sleep(2 * time.Second)
		assert.Equal(t, "fixed/web nat/web", f.passing("web"))
	})
}
