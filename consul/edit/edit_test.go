package edit_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/consul/edit"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
)

func ttlCheck(id string) *record.Check {
	return &record.Check{Id: id, NodeScoped: true, Kind: record.Check_TTL, Status: record.Status_CRITICAL}
}

func tcpCheck(id, target string) *record.Check {
	return &record.Check{
		Id:         id,
		NodeScoped: true,
		Kind:       record.Check_TCP,
		Target:     target,
		Status:     record.Status_CRITICAL,
	}
}

func passing(c *record.Check) *record.Check {
	c.Status = record.Status_PASSING
	return c
}

func instanceOn(node, service, id string, checks ...*record.Check) *record.Service {
	return &record.Service{Node: node, Name: service, Id: id, DependsOnNode: true, Checks: checks}
}

func TestPrevious(t *testing.T) {
	script := func(id, program string) *record.Check {
		return &record.Check{Id: id, Kind: record.Check_SCRIPT, Args: []string{program}}
	}
	old := []*record.Check{
		nil, tcpCheck("a", "h:1"), tcpCheck("b", "h:1"), tcpCheck("c", "h:2"), ttlCheck("ttl"), script("job", "true"),
	}
	for name, tt := range map[string]struct {
		check *record.Check
		want  string
	}{
		"the same id is preferred":       {tcpCheck("b", "h:1"), "b"},
		"another id finds the first":     {tcpCheck("x", "h:1"), "a"},
		"the target counts more than id": {tcpCheck("a", "h:2"), "c"},
		"another target":                 {tcpCheck("a", "h:3"), ""},
		"another kind":                   {&record.Check{Id: "a", Kind: record.Check_GRPC, Target: "h:1"}, ""},
		"no target and the same id":      {ttlCheck("ttl"), "ttl"},
		"no target and another id":       {ttlCheck("x"), ""},
		"the same program":               {script("job", "true"), "job"},
		"another program":                {script("job", "false"), ""},
	} {
		assert.Equal(t, tt.want, registry.Previous(old, tt.check).GetId(), name)
	}
}

const shared = record.SharedNode

// editedState returns the state on which each case of TestEdit begins. All its checks pass.
func editedState() *registry.State {
	d := registry.Empty().Next()
	d.SetNode(&record.Node{Id: "m1", Name: "member", Member: true})
	d.SetNode(&record.Node{Id: "host", Name: "host"})
	d.SetNodeCheck("host", passing(ttlCheck(registry.SerfHealth)))
	d.SetNode(&record.Node{Id: "a", Name: "a"})
	d.SetNodeCheck("a", passing(ttlCheck("disk")))
	d.SetInstance(instanceOn("a", "web", "w", passing(tcpCheck("port", "h:80"))))
	d.SetInstance(instanceOn("a", "db", "d", passing(ttlCheck("alive"))))
	d.SetInstance(instanceOn(shared, "db", "s", passing(tcpCheck("port", "h:5432"))))
	d.SetInstance(&record.Service{Node: shared, Name: "mail", Id: "independent"})
	return d.State
}

// describe returns a line for each record of a state.
func describe(s *registry.State) (lines []string) {
	for n := range s.Nodes() {
		lines = append(lines, strings.TrimSpace("node "+n.Id+" "+n.Address))
	}
	for node, c := range s.NodeChecks("") {
		lines = append(lines, fmt.Sprintf("%s %s=%s", node, c.Id, c.Status.Name()))
	}
	for service := range s.Services("") {
		for in := range s.Instances(service.Name) {
			line := in.Name + "/" + in.Id
			for _, c := range in.Checks {
				line += fmt.Sprintf(" %s=%s", c.Id, c.Status.Name())
			}
			lines = append(lines, line)
		}
	}
	return lines
}

func without(lines, others []string) string {
	return strings.Join(slices.DeleteFunc(slices.Clone(lines),
		func(l string) bool { return slices.Contains(others, l) }), ", ")
}

// only may read and write one service.
type only string

func (o only) CanRead(service string) bool  { return service == string(o) }
func (o only) CanWrite(service string) bool { return service == string(o) }

func TestEdit(t *testing.T) {
	type step = func(*edit.Edit) error
	register := func(s *record.Service) step {
		return func(e *edit.Edit) error { return e.Register(s, registry.IsMaintenance) }
	}
	registerCheck := func(instance string, c *record.Check) step {
		return func(e *edit.Edit) error { return e.RegisterCheck("a", instance, c) }
	}
	setCheck := func(instance string, c *record.Check) step {
		return func(e *edit.Edit) error { return e.SetCheck("a", instance, c) }
	}
	setNode := func(name string) step {
		return func(e *edit.Edit) error {
			_, err := e.SetNode(&record.Node{Name: name, Address: "new"})
			return err
		}
	}
	removeNode := func(name string, limit int) step {
		return func(e *edit.Edit) error { _, err := e.RemoveNode(name, limit); return err }
	}
	setHost := func(name string) step {
		return func(e *edit.Edit) error { e.SetHost(&record.Node{Name: name}, time.Second, 0); return nil }
	}
	maintain := func(enable bool) step {
		return func(e *edit.Edit) error { return e.Maintain("web", "w", registry.Maintenance{Enable: enable}) }
	}
	makeUnique := func(e *edit.Edit) error { e.MakeCheckIDsUnique(); return nil }
	removeOthers := func(e *edit.Edit) error {
		e.RemoveCheck("a", "disk")
		e.RemoveCheck("a", "alive")
		e.RemoveInstance(shared, "s")
		return nil
	}
	const web, db, disk, denied = "web/w port=passing", "db/d alive=passing", "a disk=passing", "write access"

	for name, tt := range map[string]struct {
		caller edit.Permissions // nil = unrestricted
		steps  []step
		// removed and added are lines of describe. err is a part of the last step's error.
		removed, added, err string
	}{
		"the same registration changes nothing": {
			steps: []step{register(instanceOn("a", "web", "w", tcpCheck("port", "h:80")))},
		},
		"a renamed check keeps its status": {
			steps:   []step{register(instanceOn("a", "web", "w", tcpCheck("1", "h:80"), tcpCheck("2", "h:81")))},
			removed: web, added: "web/w 1=passing 2=critical",
		},
		"a registration keeps the selected checks": {
			steps:   []step{maintain(true), register(instanceOn("a", "web", "w"))},
			removed: web, added: "web/w _service_maintenance:w=critical",
		},
		"maintenance ends": {steps: []step{maintain(true), maintain(false)}},
		"SetInstance keeps all checks": {
			steps: []step{func(e *edit.Edit) error { return e.SetInstance(instanceOn("a", "web", "w")) }},
		},
		"the id of another node gets a suffix": {
			steps: []step{register(instanceOn("host", "web", "w"))}, added: "web/w@host",
		},
		"an id moves to another service": {
			steps: []step{register(instanceOn("a", "web", "d"))}, removed: db, added: "web/d",
		},
		"moving an id needs access to the old service": {
			caller: only("web"), steps: []step{register(instanceOn("a", "web", "d"))}, err: denied,
		},
		"an independent instance keeps its id": {
			steps: []step{register(instanceOn(shared, "web", "independent"))}, err: "choose another id",
		},
		"a member keeps the id of its own instance": {
			steps: []step{register(instanceOn("m1", "web", registry.MemberService))}, err: "choose another id",
		},
		"an instance takes the ids of other checks": {
			steps:   []step{register(instanceOn("a", "new", "n", ttlCheck("disk"), ttlCheck("alive")))},
			removed: disk + ", " + db, added: "db/d, new/n disk=critical alive=critical",
		},
		"active checks on the shared node share an id": {
			steps: []step{register(instanceOn(shared, "web", "x", tcpCheck("port", "h:80")))},
			added: "web/x port=critical",
		},
		"sharing an id needs access to both services": {
			caller: only("web"), steps: []step{register(instanceOn(shared, "web", "x", tcpCheck("port", "h:80")))},
			removed: "db/s port=passing", added: "db/s, web/x port=critical",
		},
		"a check of the node takes no id": {
			steps: []step{registerCheck("", ttlCheck("alive"))}, added: "a alive=critical",
		},
		"a check of the node takes an id on a host agent": {
			steps:   []step{registerCheck("", ttlCheck("alive")), makeUnique},
			removed: db,
			added:   "a alive=critical, db/d",
		},
		"RegisterCheck keeps the status": {
			steps: []step{registerCheck("", ttlCheck("disk")), registerCheck("d", ttlCheck("alive"))},
		},
		"SetCheck replaces the status": {
			steps:   []step{setCheck("", ttlCheck("disk")), setCheck("d", ttlCheck("alive"))},
			removed: disk + ", " + db, added: "a disk=critical, db/d alive=critical",
		},
		"a check of the node needs access": {
			caller: only("web"), steps: []step{registerCheck("", ttlCheck("x"))}, err: denied,
		},
		"a hidden instance gets no check": {
			caller: only("web"), steps: []step{setCheck("d", ttlCheck("x"))}, err: "not found",
		},
		"visible records are removed": {
			steps: []step{removeOthers}, removed: disk + ", " + db + ", db/s port=passing", added: "db/d",
		},
		"the removal of hidden records is left to the authorization": {
			caller:  only("web"),
			steps:   []step{removeOthers},
			removed: disk + ", " + db + ", db/s port=passing",
			added:   "db/d",
		},
		"a node is replaced": {
			steps:   []step{setNode("a")},
			removed: "node a",
			added:   "node a new",
		},
		"members, hosts and the shared node stay": {
			steps: []step{setNode("member"), setNode("host"), setNode(shared)},
		},
		"a node does not take the id of a member": {steps: []step{setNode("m1")}, added: "node node:m1 new"},
		"a member cannot be removed":              {steps: []step{removeNode("member", 9)}, err: "cluster leave"},
		"the shared node cannot be removed":       {steps: []step{removeNode(shared, 9)}, err: "is shared"},
		"a node stays until its records are gone": {steps: []step{removeNode("a", 2)}, removed: disk + ", " + db},
		"a new host is alive": {
			steps: []step{setHost("b")},
			added: "node b, b serfHealth=passing",
		},
		"a host that inherits instances is not so": {steps: []step{setHost("a")}, added: "a serfHealth=critical"},
		"a node goes with its old and new records": {
			steps:   []step{register(instanceOn("a", "new", "n")), removeNode("a", 3)},
			removed: "node a, " + disk + ", " + db + ", " + web,
		},
	} {
		t.Run(name, func(t *testing.T) {
			state := editedState()
			before := describe(state)
			if tt.caller == nil {
				tt.caller = edit.Unrestricted{}
			}
			e := edit.New(state, tt.caller)
			var err error
			for _, step := range tt.steps {
				require.NoError(t, err)
				err = step(e)
			}
			if tt.err != "" {
				require.ErrorContains(t, err, tt.err)
				return
			}
			require.NoError(t, err)
			changes := e.Changes()
			if tt.removed+tt.added == "" {
				changes.Instances = slices.DeleteFunc(changes.Instances, (*registry.Change[*record.Service]).Unchanged)
				assert.True(t, changes.Empty(), "a store would write equal records")
			}
			next := state.Next()
			next.Apply(changes)
			assert.Equal(t, tt.removed, without(before, describe(next.State)))
			assert.Equal(t, tt.added, without(describe(next.State), before))
			assert.Equal(t, before, describe(state), "the old state has changed")
		})
	}
}
