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
		s := &record.Service{Name: "web", Id: id, Tags: slices.Repeat([]string{strings.Repeat("t", 975)}, tags),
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
			u := &command.CheckUpdate{
				Service:  "web",
				Instance: id,
				Id:       "c",
				Status:   record.Status_PASSING,
				Output:   strings.Repeat(letter, 4000),
			}
			refusedWith(t, m.Do(Command{Type: command.Type_TYPE_CHECK_UPDATE, Message: u, Quota: quota, Stamp: 1}),
				command.Result_OK)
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

func TestTheOwnerThatFillsTheRegistryLeavesAReserve(t *testing.T) {
	const quota = 200_000
	instance := func(name string, i int) *command.Part {
		return &command.Part{ServiceSet: &record.Service{Name: name, Id: fmt.Sprint(i)}}
	}
	node := func(i int) *command.Part {
		return &command.Part{NodeSet: &record.Node{Id: fmt.Sprint(i), Name: fmt.Sprint(i), Address: "10.0.0.1"}}
	}
	for name, c := range map[string]struct {
		next        func(i int) *command.Part
		maintenance bool
		newNode     command.Result_Code
	}{
		"a service":       {next: func(i int) *command.Part { return instance("greedy", i) }},
		"its maintenance": {next: func(i int) *command.Part { return instance("greedy", i) }, maintenance: true},
		"a host": {next: func(i int) *command.Part {
			return &command.Part{
				CheckSet: &command.CheckSet{
					Node:  "greedy",
					Check: &record.Check{Id: fmt.Sprint(i), Kind: record.Check_PASSIVE},
				},
			}
		}},
		"a fleet": {next: node, newNode: command.Result_REGISTRY_FULL},
	} {
		t.Run(name, func(t *testing.T) {
			m := New(t)
			add := func(p *command.Part, maintenance bool) *command.Result {
				b := &command.Batch{Parts: []*command.Part{p}, UseReserve: maintenance}
				return m.Do(Command{Type: command.Type_TYPE_BATCH, Message: b, Quota: quota, Stamp: 1})
			}
			fill := func(next func(int) *command.Part, maintenance bool) {
				for i := range 1000 {
					if res := add(next(i), maintenance); res.Code != command.Result_OK {
						break
					}
				}
				if used, err := m.DB.RegistryBytes(); err != nil || used < quota-1000 || used > quota+quota/8 {
					t.Fatalf("the registry costs %d (%v)", used, err)
				}
			}
			fill(c.next, c.maintenance)
			for i := range 3 {
				refusedWith(t, add(instance("web", i), false), command.Result_OK)
			}
			refusedWith(t, add(node(1000), false), c.newNode)
			refusedWith(t, add(c.next(1001), c.maintenance), command.Result_REGISTRY_FULL)
			fill(func(i int) *command.Part { return instance(fmt.Sprint("small", i), 0) }, false)
			Dump(t, m.DB, m.DB.Published())
		})
	}
}

func TestTheIndexOfTagsCounts(t *testing.T) {
	m := New(t)
	s := &record.Service{Name: strings.Repeat("n", 100), Id: "1"}
	for i := range 1000 {
		s.Tags = append(s.Tags, fmt.Sprint(i))
	}
	// The copies of the name alone take the whole quota.
	refusedWith(t, m.Do(Command{Type: command.Type_TYPE_SERVICE_SET, Message: s, Quota: 100_000, Stamp: 1}),
		command.Result_REGISTRY_FULL)
}
