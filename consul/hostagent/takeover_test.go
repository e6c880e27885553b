package hostagent_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
)

// addresses returns the different addresses at which clients find a service.
func (f *fleet) addresses(name string) string {
	var all []string
	for _, e := range f.entries(name) {
		all = append(all, cmp.Or(e.Service.Address, e.Node.Address))
	}
	slices.Sort(all)
	return strings.Join(slices.Compact(all), " ")
}

func (f *fleet) nodeID(name string) string {
	return decode[struct{ Node struct{ ID string } }](f.t, f.get("/v1/catalog/node/"+name)).Node.ID
}

// takeOver claims the node a for the address 192.0.2.66, with the token of a fleet.
func (f *fleet) takeOver(id string) (status int) {
	thief, _ := f.token(`{"hosts":{"":"write"}}`, 0)
	return f.leader().PutJSON("/hosts/a", fmt.Sprintf(`{"id":%q,"address":"192.0.2.66","revive":true}`, id),
		as(thief)...).Status
}

// place writes n instances of a service that have the address of the node a, 192.0.2.1.
func (f *fleet) place(service string, n int) {
	var all []*command.Part
	for i := range n {
		all = append(all, &command.Part{ServiceSet: &record.Service{
			Name:            service,
			Id:              fmt.Sprint(service, i),
			Node:            "a",
			Address:         "192.0.2.1",
			InheritsAddress: true,
			DependsOnNode:   true,
		}})
	}
	for parts := range slices.Chunk(all, command.MaxParts) {
		_, err := f.cluster.Leader().Store.Apply(f.t.Context(), raftstore.Own("test", &command.Batch{Parts: parts}))
		require.NoError(f.t, err)
	}
}

func TestTheTokenOfAFleetMovesNoInstance(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		h := f.startHost("a")
		web, _ := f.token(webRules, 0)
		h.register("web", as(web)...)
		for i, id := range []string{uuid.New().String(), f.nodeID("a")} {
			assert.Equal(t, 409, f.takeOver(id))
			h.stop()
			time.Sleep(13 * time.Second)
			assert.Equal(t, 200, f.takeOver(id))
			assert.Empty(t, f.addresses("web"))
			delayed := `"instance":{"name":"web","id":"web","address":"192.0.2.1","inherits_address":true}`
			assert.Equal(t, 409, f.change("a", delayed))

			h.cfg.Address = fmt.Sprint("192.0.2.", 50+i)
			h.start()
			time.Sleep(15 * time.Second)
			assert.Equal(t, "a/web", f.passing("web"), "the agent has the token of its instance")
			assert.Equal(t, h.cfg.Address, f.addresses("web"))
		}
	})
}

func TestAnExternalNodeMovesOnlyWithThePermissionOfItsServices(t *testing.T) {
	run(t, options{acl: true}, func(t *testing.T, f *fleet) {
		id := uuid.New().String()
		f.do("PUT", "/v1/catalog/register", `{"Node":"a","ID":"`+id+`","Address":"192.0.2.1"}`).Want(200)
		f.place("web", command.MaxParts+2)
		other, _ := f.token(`{"checks":"write","keys":{"":"read"},"services":{"db":"write"}}`, 0)
		for _, node := range []string{
			`{"Node":"a","Address":"192.0.2.66"}`,
			`{"Node":"a","Address":"192.0.2.1","TaggedAddresses":{"wan":"192.0.2.66"}}`,
			`{"Node":"` + id + `","Address":"192.0.2.1"}`,
		} {
			refusal := f.leader().Put("/v1/catalog/register", node, as(other)...).Want(403)
			assert.NotContains(t, string(refusal.Body), "web")
			txn := f.leader().Put("/v1/txn", `[{"Node":{"Verb":"set","Node":`+node+`}}]`, as(other)...)
			assert.Contains(t, string(txn.Body), "write access to each changed service")
		}
		f.leader().Put("/v1/catalog/register", `{"Node":"a","Address":"192.0.2.1","NodeMeta":{"rack":"1"}}`,
			as(other)...).Want(200)
		assert.Equal(t, "192.0.2.1", f.addresses("web"))

		f.do("PUT", "/v1/catalog/register", `{"Node":"a","Address":"192.0.2.2"}`).Want(200)
		assert.Equal(t, "192.0.2.2", f.addresses("web"))
		assert.NotContains(t, f.get("/services/web"), "192.0.2.1")

		// An interrupted move leaves instances at the old address. A repetition completes it.
		f.place("web", 40)
		f.leader().Put("/v1/catalog/register", `{"Node":"a","Address":"192.0.2.2"}`, as(other)...).Want(200)
		assert.Contains(t, f.get("/services/web"), "192.0.2.1")
		f.do("PUT", "/v1/catalog/register", `{"Node":"a","Address":"192.0.2.2"}`).Want(200)
		assert.NotContains(t, f.get("/services/web"), "192.0.2.1")

		assert.Equal(t, 200, f.takeOver(id))
		assert.Empty(t, f.addresses("web"))

		// A registration that races with the takeover keeps the address that it has seen.
		f.place("web", 1)
		assert.Equal(t, "192.0.2.1", f.addresses("web"))
		assert.Contains(t, f.get("/v1/catalog/service/web"), `"ServiceAddress":"192.0.2.1"`)
	})
}
