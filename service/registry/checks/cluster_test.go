package checks

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/http"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// serve starts a service in the bubble and returns its address.
func serve(t *testing.T, h http.Handler) string {
	t.Helper()
	ln, err := bubble.Network{}.Listen("tcp", bubble.Addr(t))
	require.NoError(t, err)
	srv := &http.Server{Handler: h}
	go srv.Serve(ln)
	t.Cleanup(func() { _ = srv.Close() })
	return ln.Addr().String()
}

// bubbleProbe sends HTTP checks to services in the bubble. TCP checks pass.
func bubbleProbe() func(context.Context, *record.Check) result {
	p := newProber()
	p.dial = func(ctx context.Context, _ *net.Resolver, _ *record.Check, addr string) (net.Conn, error) {
		return bubble.Network{}.DialContext(ctx, "tcp", addr)
	}
	return func(ctx context.Context, c *record.Check) result {
		if c.Kind == record.Check_TCP {
			return result{status: record.Status_PASSING, output: "connected"}
		}
		return p.run(ctx, c)
	}
}

// runOn runs checks on a node of a cluster until the test ends; they stop before the node does.
func runOn(t *testing.T, n *raftstoretest.Node) *Runner {
	t.Helper()
	r := newRunner(replica{n.Store}, hclog.NewNullLogger(), 0, bubbleProbe())
	r.start(n.Store)
	t.Cleanup(r.Close)
	return r
}

// setNode stores the record of a node, as package reconcile does.
func setNode(t *testing.T, via *raftstoretest.Node, n *record.Node) {
	t.Helper()
	n.Name = n.Id
	_, err := via.Store.Apply(t.Context(), raftstore.Own("test", n))
	require.NoError(t, err)
}

func registeredOn(n *raftstoretest.Node) registration { return registration{node: n.ID} }

func register(t *testing.T, n *raftstoretest.Node, id string, checks ...*record.Check) *command.Result {
	t.Helper()
	res, err := n.Store.Apply(t.Context(),
		raftstore.Own("test", &record.Service{Name: "web", Id: id, Node: n.ID, Checks: checks}))
	require.NoError(t, err)
	require.Equal(t, command.Result_OK, res.Code)
	return res
}

func check(id string, kind record.Check_Kind, target string) *record.Check {
	return &record.Check{Id: id, Kind: kind, Target: target, Interval: int64(time.Second), Timeout: int64(time.Second)}
}

// statusOf returns the status of an instance's check on the node.
func statusOf(t *testing.T, n *raftstoretest.Node, id, check string) record.Status {
	t.Helper()
	c := checkOf(t, n, id, check)
	return c.GetStatus()
}

func checkOf(t *testing.T, n *raftstoretest.Node, id, check string) *record.Check {
	t.Helper()
	v, _, err := n.Store.View(t.Context(), raftstore.ReadOptions{})
	require.NoError(t, err)
	defer v.Close()
	s, err := registry.Of(v).Instance("web", id)
	require.NoError(t, err)
	return registry.CheckWithID(s, check)
}

func TestChecksOfACluster(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		var code, asked atomic.Int64
		code.Store(200)
		addr := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			asked.Add(1)
			w.WriteHeader(int(code.Load()))
			fmt.Fprint(w, "as told")
		}))
		home := c.Followers()[0]
		for _, n := range c.Nodes {
			setNode(t, home, &record.Node{Id: n.ID, Member: true})
		}
		// Earlier registrations are read at the start, later ones arrive as events.
		register(t, home, "early", check("http", record.Check_HTTP, "http://"+addr))
		runners := map[string]*Runner{}
		for _, n := range c.Nodes {
			runners[n.ID] = runOn(t, n)
		}
		register(t, home, "late", check("http", record.Check_HTTP, "http://"+addr),
			check("tcp", record.Check_TCP, addr))
		_, err := home.Store.Apply(t.Context(), raftstore.Own("test", &command.CheckSet{Node: home.ID,
			Check: check("own", record.Check_TCP, addr)}))
		require.NoError(t, err)
		wait := func(id, check string, want record.Status) {
			t.Helper()
			testkit.Until(t, id+" "+check, func() bool { return statusOf(t, c.Nodes[0], id, check) == want })
		}
		wait("early", "http", record.Status_PASSING)
		wait("late", "http", record.Status_PASSING)
		wait("late", "tcp", record.Status_PASSING)
		testkit.Until(t, "the node's check", func() bool {
			return nodeCheck(t, home, home.ID, "own") == record.Status_PASSING
		})
		require.Contains(t, checkOf(t, home, "late", "http").Output, "200 OK: as told")
		require.Equal(t, 4, runners[home.ID].Count())
		for _, n := range c.Nodes {
			if n != home {
				require.Zero(t, runners[n.ID].Count(), "another node runs them")
			}
		}

		// A pass over all checks would end this task, because the state does not have it.
		stray := owner{service: "stray", instance: "stray"}
		runners[home.ID].set(stray, registeredOn(home), []*record.Check{check("tcp", record.Check_TCP, addr)}, 0)
		setNode(t, home, &record.Node{Id: "host"})
		register(t, home, "unchecked")
		time.Sleep(time.Second)
		require.Equal(t, 5, runners[home.ID].Count(), "a change that moves no check")
		runners[home.ID].set(stray, registeredOn(home), nil, 0)

		// Nothing is written while nothing changes.
		before := checkOf(t, home, "early", "http").ModifyIndex
		runs := asked.Load()
		testkit.Until(t, "more runs", func() bool { return asked.Load() > runs+4 })
		require.Equal(t, before, checkOf(t, home, "early", "http").ModifyIndex)

		code.Store(http.StatusTooManyRequests)
		wait("early", "http", record.Status_WARNING)
		code.Store(http.StatusInternalServerError)
		wait("early", "http", record.Status_CRITICAL)

		_, err = home.Store.Apply(t.Context(), raftstore.Own("test", &command.ServiceDelete{Name: "web"}))
		require.NoError(t, err)
		_, err = home.Store.Apply(t.Context(), raftstore.Own("test", &command.CheckDelete{Node: home.ID, Id: "own"}))
		require.NoError(t, err)
		testkit.Until(t, "the checks to end", func() bool { return runners[home.ID].Count() == 0 })
	})
}

func nodeCheck(t *testing.T, n *raftstoretest.Node, node, id string) record.Status {
	t.Helper()
	v, _, err := n.Store.View(t.Context(), raftstore.ReadOptions{})
	require.NoError(t, err)
	defer v.Close()
	c, err := registry.Of(v).NodeCheck(node, id)
	require.NoError(t, err)
	return c.GetStatus()
}

// The others run the checks of a member that is lost or removed, and its share of the shared node.
func TestChecksMoveToTheLivingMembers(t *testing.T) {
	testkit.Long(t)
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		var code atomic.Int64
		code.Store(200)
		target := check("http", record.Check_HTTP,
			"http://"+serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.WriteHeader(int(code.Load()))
			})))
		home, leader := c.Followers()[0], c.Leader()
		runners := map[*raftstoretest.Node]*Runner{}
		for _, n := range c.Nodes {
			setNode(t, leader, &record.Node{Id: n.ID, Member: true})
			runners[n] = runOn(t, n)
		}
		register(t, home, "own", target)
		pinned := check("http", record.Check_HTTP, target.Target)
		pinned.Member = home.ID
		shared := map[string]*record.Check{"pinned": pinned}
		for i := range 30 {
			shared[fmt.Sprint(i)] = target
		}
		for id, check := range shared {
			s := &record.Service{Name: "web", Id: id, Node: record.SharedNode, Checks: []*record.Check{check}}
			_, err := leader.Store.Apply(t.Context(), raftstore.Own("test", s))
			require.NoError(t, err)
		}
		// settled returns the index of the newest change of a status.
		settled := func(want record.Status) (changed uint64) {
			t.Helper()
			time.Sleep(3 * time.Second)
			tasks := 0
			for _, r := range runners {
				tasks += r.Count()
			}
			require.Equal(t, len(shared)+1, tasks, "each check runs on one member")
			for _, id := range append(slices.Collect(maps.Keys(shared)), "own") {
				check := checkOf(t, leader, id, "http")
				require.Equal(t, want, check.Status, id)
				changed = max(changed, check.ModifyIndex)
			}
			return changed
		}
		passed, share := settled(record.Status_PASSING), runners[home].Count()
		require.Greater(t, share, 2)

		runners[home].Close()
		home.Stop()
		setNode(t, leader, &record.Node{Id: home.ID, Member: true, Lost: true})
		require.Equal(t, passed, settled(record.Status_PASSING), "a status changed although no service did")
		code.Store(500)
		settled(record.Status_CRITICAL)

		home.Start()
		runners[home] = runOn(t, home)
		setNode(t, leader, &record.Node{Id: home.ID, Member: true})
		testkit.Until(t, "the checks to return", func() bool { return runners[home].Count() == share })
		runners[home].mu.Lock()
		require.Contains(t, runners[home].tasks, owner{service: "web", instance: "pinned"})
		runners[home].mu.Unlock()

		setNode(t, leader, &record.Node{Id: home.ID, Lost: true})
		code.Store(200)
		settled(record.Status_PASSING)
		require.Zero(t, runners[home].Count())
	})
}
