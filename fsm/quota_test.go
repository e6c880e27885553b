package fsm_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"

	. "github.com/neogan74/konsul/fsm/fsmtest"
)

// Dump compares the stored cost with that of the records, also in the random histories.
func TestTheQuotaIsThatOfTheEntry(t *testing.T) {
	m := New(t)
	const quota = 100_000
	set := func(id string, tags int, quota uint64, key string) *command.Result {
		s := &record.Service{Name: "web", Id: id, Tags: slices.Repeat([]string{strings.Repeat("t", 2000)}, tags),
			Checks: []*record.Check{{Id: "c", Kind: record.Check_TTL, Ttl: 1e9}}}
		return m.Do(Command{Type: command.Type_TYPE_SERVICE_SET, Message: s, Quota: quota, Key: key, Stamp: 1})
	}
	refusedWith(t, set("a", 30, quota, ""), command.Result_OK)
	before := Dump(t, m.DB, m.DB.Published())
	refusedWith(t, set("b", 30, quota, ""), command.Result_REGISTRY_FULL)
	if after := Dump(t, m.DB, m.DB.Published()); !slices.Equal(before, after) {
		t.Error("a refused entry has changed the registry")
	}
	refusedWith(t, set("b", 30, quota, "key"), command.Result_REGISTRY_FULL)
	refusedWith(t, set("b", 30, 2*quota, ""), command.Result_OK) // through a node with another option
	refusedWith(t, set("a", 29, 1, ""), command.Result_OK)
	refusedWith(t, set("b", 1, quota, ""), command.Result_OK)

	// Outputs are charged in records and in leases, and never fill the registry.
	for i := range 10 {
		id := fmt.Sprint(i)
		refusedWith(t, set(id, 0, quota, ""), command.Result_OK)
		for _, letter := range []string{"x", "y"} {
			u := &command.CheckUpdate{Service: "web", Instance: id, Id: "c", Status: record.Status_PASSING, Output: strings.Repeat(letter, 4000)}
			refusedWith(t, m.Do(Command{Type: command.Type_TYPE_CHECK_UPDATE, Message: u, Quota: quota, Stamp: 1}), command.Result_OK)
		}
	}
	Dump(t, m.DB, m.DB.Published())
	if used, err := m.DB.RegistryBytes(); err != nil || used < 85_000 || used > quota {
		t.Errorf("the registry costs %d (%v)", used, err)
	}
	m.At(1, command.Type_TYPE_SERVICE_DELETE, &command.ServiceDelete{Name: "web"})
	if used, err := m.DB.RegistryBytes(); err != nil || used != 0 {
		t.Errorf("an empty registry costs %d (%v)", used, err)
	}
}
