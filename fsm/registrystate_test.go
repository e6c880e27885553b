package fsm_test

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	. "github.com/neogan74/konsul/fsm/fsmtest"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/testkit"
)

var (
	someServices = []string{"web", "web-1", "api"}
	someNodes    = []string{"n0", "n1", "n2", record.SharedNode}
)

func oneOf[T any](r *rand.Rand, all ...T) T { return all[r.IntN(len(all))] }

// registryCommand returns a command on few names, so that most commands meet existing records.
func registryCommand(r *rand.Rand, now int64) Command {
	name, id, node := oneOf(r, "web", "WEB", "web-1", "api"), oneOf(r, "a", "a/b"), oneOf(r, someNodes...)
	checkID := oneOf(r, "c", registry.NodeMaintenance)
	status := oneOf(r, record.Status_PASSING, record.Status_PASSING, record.Status_WARNING, record.Status_CRITICAL)
	check := &record.Check{Id: checkID, Kind: record.Check_TTL, Ttl: int64(3 * time.Second), Status: status}
	update := &command.CheckUpdate{
		Service:  name,
		Instance: id,
		Id:       checkID,
		Status:   status,
		Output:   oneOf(r, "", "x", "y"),
	}
	c := func(t command.Type, m proto.Message) Command { return Command{Type: t, Message: m, Stamp: now} }
	switch r.IntN(16) {
	case 0, 1, 2:
		return c(command.Type_TYPE_SERVICE_SET, &record.Service{
			Name:          name,
			Id:            id,
			Node:          node,
			Address:       oneOf(r, "10.0.0.1", "h"),
			Ttl:           oneOf(r, 0, int64(5*time.Second)),
			Tags:          oneOf(r, nil, []string{"t"}, []string{"t", "u"}),
			DependsOnNode: r.IntN(3) > 0,
			Checks:        oneOf(r, nil, []*record.Check{check}, []*record.Check{check}),
		})
	case 3:
		return c(command.Type_TYPE_SERVICE_DELETE, &command.ServiceDelete{Name: name, Id: oneOf(r, id, "")})
	case 4:
		return c(command.Type_TYPE_HEARTBEAT, &command.Heartbeat{Name: name, Id: id})
	case 5:
		return c(command.Type_TYPE_CHECK_SET, &command.CheckSet{Node: node, Check: check})
	case 6:
		return c(command.Type_TYPE_CHECK_DELETE, &command.CheckDelete{Node: node, Id: checkID})
	case 7:
		node = oneOf(r, someNodes[:3]...)
		return c(command.Type_TYPE_NODE_SET, &record.Node{
			Id:      node,
			Name:    node + oneOf(r, "", ".lan"),
			Address: "10.0.0.2",
			Member:  r.IntN(2) == 0,
			Lost:    r.IntN(3) == 0,
		})
	case 8:
		return c(command.Type_TYPE_NODE_DELETE, &command.NodeDelete{Id: oneOf(r, someNodes[:3]...)})
	case 9:
		return c(command.Type_TYPE_TICK, &command.Tick{})
	case 10, 11:
		update.Service, update.Instance, update.Node = "", "", node
	}
	return c(command.Type_TYPE_CHECK_UPDATE, update)
}

// contents returns the results of all reads of a state by scope, without deadlines. The whole
// registry also has the deadlines and the indexes that are derived from the records.
func contents(s *registry.State) (scopes map[registry.Scope]string, derived string) {
	text := map[registry.Scope]*strings.Builder{{}: {}}
	add := func(scope registry.Scope, parts ...any) {
		if text[scope] == nil {
			text[scope] = new(strings.Builder)
		}
		for _, p := range parts {
			if m, ok := p.(proto.Message); ok {
				b, _ := proto.Marshal(m)
				p = string(b)
			}
			fmt.Fprintf(text[scope], "%v ", p)
			fmt.Fprintf(text[registry.Scope{}], "%v ", p)
		}
	}
	var more []any
	for _, name := range someServices {
		add(registry.Scope{Service: name})
		add(registry.Scope{Names: true}, s.Service(name).Name, s.Tags(name))
		for in := range s.Instances(name) {
			add(registry.Scope{Service: name}, in.Service, in.Status(), s.Node(in.Node))
			for _, c := range s.InheritedChecks(in.Node) {
				add(registry.Scope{Service: name}, c)
			}
			more = append(more, in.Deadline, s.LocalInstance(in.Node, in.Id).GetName(),
				s.InstanceWithCheck(in.Node, "service:"+in.Id+":c").GetName())
		}
		more = append(more, s.Service(name).Instances, s.Service(name).IPv4)
	}
	for _, id := range someNodes {
		add(registry.Scope{NodeID: id}, s.Node(id), s.NodeStatus(id))
		for in := range s.InstancesOn(id) {
			add(registry.Scope{NodeID: id}, in.Service)
		}
		for _, c := range s.NodeChecks(id) {
			add(registry.Scope{NodeID: id}, c)
		}
		for c := range s.FailingNodeChecks(id) {
			more = append(more, c.Id, c.Status)
		}
		for in := range s.LocalInstances(id) {
			more = append(more, in.Name, in.Id, s.Contested(id, "service:"+in.Id+":c"))
		}
		more = append(more, s.InUse(id), s.NodeNamed(id+".LAN") != nil)
	}
	add(registry.Scope{Nodes: true})
	for n := range s.Nodes() {
		add(registry.Scope{Nodes: true}, n)
	}
	for in := range s.NotPassing("") {
		more = append(more, in.Name, in.Id)
	}
	more = append(more, len(slices.Collect(s.FailingNodes())), len(s.MemberInstances()), s.HasDomain("lan"))
	scopes = map[registry.Scope]string{}
	for scope, b := range text {
		scopes[scope] = b.String()
	}
	return scopes, fmt.Sprintln(more...)
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// After each batch the state equals one that is loaded from the engine, its predecessor is
// unchanged, and the version of each scope says whether its contents have changed.
func TestTheRegistryStateFollowsTheEngine(t *testing.T) {
	m, r := New(t), rand.New(rand.NewPCG(1, 2))
	before := stateOf(t, m)
	was, wasDerived := contents(before)
	for step := range testkit.Size(500, 5000) {
		first := len(m.Log)
		for range 1 + r.IntN(3) {
			m.Entry(registryCommand(r, int64(step+1)*int64(100*time.Millisecond)))
		}
		if r.IntN(10) == 0 {
			first = max(0, first-5) // Raft applies entries again
		}
		m.ApplyBatch(m.Log[first:])

		v, err := m.DB.View()
		require.NoError(t, err)
		loaded, err := registry.Load(v, "")
		v.Close()
		require.NoError(t, err)
		state := stateOf(t, m)
		now, derived := contents(state)
		want, wantDerived := contents(loaded)
		require.Equal(t, want, now, "step %d", step)
		require.Equal(t, wantDerived, derived, "step %d", step)
		still, stillDerived := contents(before)
		require.Equal(t, was, still, "step %d", step)
		require.Equal(t, wasDerived, stillDerived, "step %d", step)
		for scope := range now {
			a, b := before.Version(scope), state.Version(scope)
			require.True(t, a != b || was[scope] == now[scope],
				"step %d: %+v has changed, but not its version", step, scope)
			require.True(t, a.Index >= b.Index || isClosed(a.Changed),
				"step %d: nothing wakes the readers of %+v", step, scope)
			require.False(t, isClosed(b.Changed), "step %d: %+v", step, scope)
		}
		before, was, wasDerived = state, now, derived
	}
}

// Each entry registers one instance, so a view must have as many as its index says.
func TestAViewHasTheRegistryOfItsIndex(t *testing.T) {
	m := New(t)
	const entries = 500
	var readers sync.WaitGroup
	for range 2 {
		readers.Go(func() {
			for index := uint64(0); index < entries; {
				v, err := m.Registry().Open()
				if !assert.NoError(t, err) {
					return
				}
				state, err := v.State(t.Context(), "")
				index = v.Index()
				v.Close()
				if !assert.NoError(t, err) || !assert.EqualValues(t, index, state.Service("web").Instances) {
					return
				}
			}
		})
	}
	for i := range entries {
		m.At(1, command.Type_TYPE_SERVICE_SET, &record.Service{Name: "web", Id: fmt.Sprint(i), Data: make([]byte, 256)})
	}
	readers.Wait()

	past := func(index uint64) *registry.StateView {
		v, err := m.DB.ViewAt(index)
		require.NoError(t, err)
		return m.Registry().At(v)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	instances := func(s *registry.StateView, service string) (int, error) {
		state, err := s.State(ended, service)
		return state.Service("web").Instances, err
	}
	first, second, small := past(400), past(401), past(7)
	defer second.Close()
	defer small.Close()
	state, err := first.State(t.Context(), "")
	require.NoError(t, err)
	require.Equal(t, 400, state.Service("web").Instances)
	for _, service := range []string{"", "web"} {
		_, err = instances(second, service)
		require.ErrorIs(t, err, context.Canceled, "only one large state of the past is in memory")
	}
	n, err := instances(small, "web")
	require.NoError(t, err)
	require.Equal(t, 7, n)
	first.Close()
	_, err = second.State(t.Context(), "")
	require.NoError(t, err)
}

func TestThePastWithinTheLastBatch(t *testing.T) {
	m := New(t)
	for i := range 3 {
		m.Entry(Command{
			Type:    command.Type_TYPE_SERVICE_SET,
			Message: &record.Service{Name: "web", Id: fmt.Sprint(i)},
			Stamp:   1,
		})
	}
	m.ApplyBatch(m.Log)
	for i, entry := range m.Log {
		v, err := m.DB.ViewAt(entry.Index)
		require.NoError(t, err)
		state, err := m.Registry().At(v).State(t.Context(), "web")
		v.Close()
		require.NoError(t, err)
		require.Equal(t, i+1, state.Service("web").Instances)
	}
}
