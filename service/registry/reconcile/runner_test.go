package reconcile

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// run runs the reconcilers on a node until the test ends or stop is called.
func run(t *testing.T, n *raftstoretest.Node, cfg Config) (stop func()) {
	t.Helper()
	c := newRunner(n.Store, cfg, hclog.NewNullLogger())
	c.lostAfter, c.every = time.Second, 20*time.Millisecond
	c.start()
	t.Cleanup(c.Close)
	return c.Close
}

func apply(t *testing.T, n *raftstoretest.Node, m proto.Message) {
	t.Helper()
	res, err := n.Store.Apply(t.Context(), raftstore.Own("test", m))
	require.NoError(t, err)
	require.Equal(t, command.Result_OK, res.Code)
}

func read(t *testing.T, n *raftstoretest.Node, fn func(registry.View)) {
	t.Helper()
	v, _, err := n.Store.View(t.Context(), raftstore.ReadOptions{})
	require.NoError(t, err)
	defer v.Close()
	fn(registry.Of(v))
}

func stateOf(t *testing.T, n *raftstoretest.Node) (state *registry.State) {
	t.Helper()
	read(t, n, func(v registry.View) {
		var err error
		state, err = registry.Load(v.View, "")
		require.NoError(t, err)
	})
	return state
}

// nodes waits until the nodes are as wanted.
func nodes(t *testing.T, n *raftstoretest.Node, what string, are func([]*record.Node) bool) (all []*record.Node) {
	t.Helper()
	testkit.Until(t, what, func() bool {
		all = slices.SortedFunc(stateOf(t, n).Nodes(), func(a, b *record.Node) int {
			return strings.Compare(a.Id, b.Id)
		})
		return are(all)
	})
	return all
}

func find(all []*record.Node, id string) *record.Node {
	if i := slices.IndexFunc(all, func(n *record.Node) bool { return n.Id == id }); i >= 0 {
		return all[i]
	}
	return nil
}

func names(all []*record.Node) (names []string) {
	for _, n := range all {
		names = append(names, n.Name)
	}
	slices.Sort(names)
	return names
}

func sessions(t *testing.T, n *raftstoretest.Node) (ids []string) {
	t.Helper()
	read(t, n, func(v registry.View) {
		require.NoError(t, v.Sessions(func(s *record.Session, _ int64) error {
			ids = append(ids, s.Id)
			return nil
		}))
	})
	return ids
}

func TestANewNodeRegistersAtItsFirstElection(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.Start(t, raftstoretest.Config(t, "n1"))
		c := newRunner(n.Store, Config{Name: "host"}, hclog.NewNullLogger())
		c.every = time.Hour
		c.start()
		t.Cleanup(c.Close)
		synctest.Wait() // the runner finds no cluster

		self := raftstore.Server{ID: n.ID, Address: n.Store.Addr(), Voter: true}
		require.NoError(t, n.Store.Bootstrap(raftstoretest.ClusterID, logformat.Newest, []raftstore.Server{self}))
		nodes(t, n, "the node's record", func(all []*record.Node) bool { return len(all) == 1 })
	})
}

func TestMembersRegisterThemselves(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		for _, n := range c.Nodes {
			run(t, n, Config{Name: "host", Meta: map[string]string{"rack": "r1", "a": "b"}})
		}
		leader := c.Leader()
		all := nodes(t, leader, "one name for each node", func(all []*record.Node) bool {
			got := names(all)
			return len(got) == 3 && got[0] == "host" && len(slices.Compact(got)) == 3
		})
		n := find(all, "n2")
		require.True(t, n.Member && !n.Lost)
		require.Equal(t, "127.0.0.1", n.Address)
		require.Equal(t, []string{"a", "rack"}, []string{n.Meta[0].Key, n.Meta[1].Key})
		require.Regexp(t, `^[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}$`, n.Uuid)

		// Nothing is written while nothing changes. A proposal may still be in flight at first.
		testkit.Until(t, "the log to rest", func() bool {
			before := leader.Store.DB().Published()
			time.Sleep(300 * time.Millisecond) // many times c.every
			return leader.Store.DB().Published() == before
		})

		// A record that a client changed is corrected.
		wrong := proto.CloneOf(n)
		wrong.Address = "10.0.0.9"
		apply(t, leader, wrong)
		nodes(t, leader, "the right address", func(all []*record.Node) bool {
			return find(all, "n2").Address == "127.0.0.1"
		})
	})
}

func TestLostAndRemovedMembers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		gone, leader := c.Followers()[0], c.Leader()
		var stop func()
		for _, n := range c.Nodes {
			if end := run(t, n, Config{Name: n.ID}); n == gone {
				stop = end
			}
		}
		nodes(t, leader, "all nodes", func(all []*record.Node) bool { return len(all) == 3 })
		for id, s := range map[string]*command.SessionCreate{
			"native": {},
			"serf":   {NodeChecks: []string{registry.SerfHealth}},
			"none":   {NodeChecks: []string{registry.NodeExists}},
			"own":    {NodeChecks: []string{registry.SerfHealth}, Node: leader.ID},
		} {
			s.Id = id
			if s.Node == "" {
				s.Node = gone.ID
			}
			apply(t, leader, s)
		}
		apply(t, leader, &record.Service{Name: "web", Id: "web", Node: gone.ID, Address: "10.0.0.1"})

		stop()
		gone.Stop()
		nodes(t, leader, "a lost node", func(all []*record.Node) bool {
			n := find(all, gone.ID)
			return n.Member && n.Lost
		})
		testkit.Until(t, "the session with serfHealth to end", func() bool { return len(sessions(t, leader)) == 3 })
		require.Equal(t, []string{"native", "none", "own"}, sessions(t, leader))

		// A new leader has had no contact with the lost node either.
		before := find(nodes(t, leader, "the lost node", func([]*record.Node) bool { return true }),
			gone.ID).ModifyIndex
		next := c.Followers()[slices.IndexFunc(c.Followers(), func(n *raftstoretest.Node) bool { return n != gone })]
		require.NoError(t, leader.Store.Transfer(t.Context(), next.ID))
		testkit.Until(t, "the new leader", next.Store.IsLeader)
		time.Sleep(300 * time.Millisecond) // many times c.every
		leader = next
		require.Equal(t, before,
			find(nodes(t, leader, "the lost node", func([]*record.Node) bool { return true }), gone.ID).ModifyIndex)

		gone.Start()
		run(t, gone, Config{Name: gone.ID})
		nodes(t, leader, "the node is back", func(all []*record.Node) bool { return !find(all, gone.ID).Lost })

		ctx := testkit.Context(t)
		require.NoError(t, leader.Store.RemoveServer(ctx, gone.ID))
		nodes(t, leader, "no member any more", func(all []*record.Node) bool {
			n := find(all, gone.ID)
			return n != nil && !n.Member
		})
		testkit.Until(t, "the sessions of the node to end", func() bool { return len(sessions(t, leader)) == 2 })
		require.Equal(t, []string{"native", "own"}, sessions(t, leader), "a session of the native API needs no node")
		apply(t, leader, &command.ServiceDelete{Name: "web"})
		nodes(t, leader, "the record goes with the last instance", func(all []*record.Node) bool {
			return find(all, gone.ID) == nil
		})
	})
}

func TestSessionsEndWithTheirChecks(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Leader()
		passing := func(id string) *record.Check {
			return &record.Check{Id: id, Kind: record.Check_PASSIVE, Status: record.Status_PASSING, NodeScoped: true}
		}
		apply(t, n, &record.Node{Id: "foo", Name: "foo"})
		apply(t, n, &command.CheckSet{Node: "foo", Check: passing("alive")})
		apply(t, n, &record.Service{Name: "web", Id: "web", Node: "foo", Checks: []*record.Check{passing("web:up")}})
		create := func(id string, node, service []string) {
			apply(t, n, &command.SessionCreate{Id: id, Node: "foo", NodeChecks: node, ServiceChecks: service})
		}
		create("a-missing", []string{"none"}, nil) // a new leader finds it
		create("b-node", []string{"alive"}, nil)
		hold(t, n, "b-node")
		create("c-service", nil, []string{"web:up"})
		create("d-exists", []string{registry.NodeExists}, nil)
		run(t, n, Config{Name: "host"})
		left := func(want ...string) {
			t.Helper()
			testkit.Until(t, fmt.Sprint("sessions ", want), func() bool { return slices.Equal(want, sessions(t, n)) })
		}
		left("b-node", "c-service", "d-exists")
		apply(t, n, &command.CheckUpdate{Service: "web", Instance: "web", Id: "web:up", Status: record.Status_CRITICAL})
		left("b-node", "d-exists")
		apply(t, n, &command.CheckDelete{Node: "foo", Id: "alive"})
		left("d-exists")
		requireAuthor(t, n, "b-node", command.AuthorCheck)
		apply(t, n, &command.NodeDelete{Id: "foo"})
		left()
	})
}

func TestCriticalInstancesAreDeregistered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 1)
		n := c.Leader()
		run(t, n, Config{Name: "host"})
		for _, id := range []string{"stays", "goes"} {
			apply(t, n, &record.Service{Name: "web", Id: id, Checks: []*record.Check{
				{
					Id:              "c",
					Kind:            record.Check_PASSIVE,
					Status:          record.Status_PASSING,
					DeregisterAfter: int64(500 * time.Millisecond),
				},
			}})
		}
		critical := time.Now()
		apply(t, n, &command.CheckUpdate{Service: "web", Instance: "goes", Id: "c", Status: record.Status_CRITICAL})
		left := func() (ids []string) {
			for in := range stateOf(t, n).Instances("web") {
				ids = append(ids, in.Id)
			}
			return ids
		}
		testkit.Until(t, "the deregistration", func() bool { return len(left()) == 1 })
		require.GreaterOrEqual(t, time.Since(critical), 500*time.Millisecond, "deregistered too early")
		require.Equal(t, []string{"stays"}, left())
		require.True(t, stateOf(t, n).HasExpired("web"))
	})
}

func TestARestoreRestartsTheTimerOfACriticalInstance(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		const limit = 4 * time.Second
		n := raftstoretest.New(t, 1).Leader()
		run(t, n, Config{Name: "host"})
		apply(t, n, &record.Service{Name: "web", Id: "a", Checks: []*record.Check{
			{Id: "c", Kind: record.Check_PASSIVE, Status: record.Status_CRITICAL, DeregisterAfter: int64(limit)},
		}})
		saved := raftstoretest.Save(t, n, 0)
		time.Sleep(limit / 2)
		begin := time.Now()
		_, err := n.Store.Restore(t.Context(), raftstoretest.Source(t, saved),
			raftstore.RestoreOptions{By: acl.Unrestricted("test")})
		require.NoError(t, err)
		testkit.Until(t, "the deregistration", func() bool {
			return len(slices.Collect(stateOf(t, n).Instances("web"))) == 0
		})
		require.GreaterOrEqual(t, time.Since(begin), limit, "deregistered too early")
	})
}

func TestSessionsEndAlthoughTheirChecksHaveRecovered(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		n := raftstoretest.New(t, 1).Leader()
		register := func(name string) {
			check := &record.Check{
				Id:         name,
				Kind:       record.Check_PASSIVE,
				Status:     record.Status_PASSING,
				NodeScoped: true,
			}
			apply(t, n, &record.Service{Name: name, Id: name, Node: "foo", Checks: []*record.Check{check}})
		}
		create := func(id, check string) {
			apply(t, n, &command.SessionCreate{Id: id, Node: "foo", ServiceChecks: []string{check}})
		}
		flap := func(name string, through record.Status) {
			for _, status := range []record.Status{through, record.Status_PASSING} {
				apply(t, n, &command.CheckUpdate{Service: name, Instance: name, Id: name, Status: status})
			}
		}
		for _, name := range []string{"failed", "restarted", "warned"} {
			register(name)
			create(name, name)
		}
		c := newRunner(n.Store, Config{}, hclog.NewNullLogger())
		ender := c.sessionReconciler()
		left := func(want ...string) {
			t.Helper()
			_, _, err := c.runOnce(t.Context(), ender)
			require.NoError(t, err)
			require.Equal(t, want, sessions(t, n))
		}
		left("failed", "restarted", "warned")

		flap("failed", record.Status_CRITICAL)
		create("later", "failed")
		flap("failed", record.Status_WARNING)
		apply(t, n, &command.ServiceDelete{Name: "restarted"})
		register("restarted")
		flap("warned", record.Status_WARNING)
		register("warned")
		left("later", "warned")
		left("later", "warned")
	})
}
