package checks

import (
	"context"
	"fmt"
	"net/http"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/registry"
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
	p.http.Transport.(*http.Transport).DialContext = bubble.Network{}.DialContext
	return func(ctx context.Context, c *record.Check) result {
		if c.Kind == uint32(command.Check_TCP) {
			return result{status: command.Check_PASSING, output: "connected"}
		}
		return p.run(ctx, c)
	}
}

// runOn runs checks on a node of a cluster until the test ends; they stop before the node does.
func runOn(t *testing.T, n *raftstoretest.Node) *Runner {
	t.Helper()
	r := newRunner(n.Store, hclog.NewNullLogger(), 0, bubbleProbe())
	r.absentAfter, r.absentEvery = time.Second, 50*time.Millisecond
	r.start()
	t.Cleanup(r.Close)
	return r
}

func register(t *testing.T, n *raftstoretest.Node, id string, checks ...*command.Check) *command.Result {
	t.Helper()
	res, err := n.Store.Apply(t.Context(), command.Type_TYPE_SERVICE_SET,
		&command.ServiceSet{Name: "web", Id: id, Node: n.ID, Checks: checks}, "")
	require.NoError(t, err)
	require.Equal(t, command.Result_OK, res.Code)
	return res
}

func check(id string, kind command.Check_Kind, target string) *command.Check {
	return &command.Check{Id: id, Kind: kind, Target: target, Interval: int64(time.Second), Timeout: int64(time.Second)}
}

// statusOf returns the status of an instance's check on the node.
func statusOf(t *testing.T, n *raftstoretest.Node, id, check string) command.Check_Status {
	t.Helper()
	c := checkOf(t, n, id, check)
	return command.Check_Status(c.GetStatus())
}

func checkOf(t *testing.T, n *raftstoretest.Node, id, check string) (found *record.Check) {
	t.Helper()
	v, _, err := n.Store.View(t.Context(), raftstore.ReadOptions{})
	require.NoError(t, err)
	defer v.Close()
	all, err := registry.Of(v).Instances("web")
	require.NoError(t, err)
	for _, in := range all {
		for _, c := range in.Checks {
			if in.Id == id && c.Id == check {
				found = c
			}
		}
	}
	return found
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
		// Earlier registrations are read at the start, later ones arrive as events.
		register(t, home, "early", check("http", command.Check_HTTP, "http://"+addr))
		runners := map[string]*Runner{}
		for _, n := range c.Nodes {
			runners[n.ID] = runOn(t, n)
		}
		register(t, home, "late", check("http", command.Check_HTTP, "http://"+addr), check("tcp", command.Check_TCP, addr))
		_, err := home.Store.Apply(t.Context(), command.Type_TYPE_CHECK_SET, &command.CheckSet{Node: home.ID,
			Check: check("own", command.Check_TCP, addr)}, "")
		require.NoError(t, err)
		wait := func(id, check string, want command.Check_Status) {
			t.Helper()
			testkit.Until(t, id+" "+check, func() bool { return statusOf(t, c.Nodes[0], id, check) == want })
		}
		wait("early", "http", command.Check_PASSING)
		wait("late", "http", command.Check_PASSING)
		wait("late", "tcp", command.Check_PASSING)
		testkit.Until(t, "the node's check", func() bool { return nodeCheck(t, home, home.ID, "own") == command.Check_PASSING })
		require.Contains(t, checkOf(t, home, "late", "http").Output, "200 OK: as told")
		require.Equal(t, 4, runners[home.ID].Count())
		for _, n := range c.Nodes {
			if n != home {
				require.Zero(t, runners[n.ID].Count(), "another node runs them")
			}
		}

		// Nothing is written while nothing changes.
		before := checkOf(t, home, "early", "http").ModifyIndex
		runs := asked.Load()
		testkit.Until(t, "more runs", func() bool { return asked.Load() > runs+4 })
		require.Equal(t, before, checkOf(t, home, "early", "http").ModifyIndex)

		code.Store(http.StatusTooManyRequests)
		wait("early", "http", command.Check_WARNING)
		code.Store(http.StatusInternalServerError)
		wait("early", "http", command.Check_CRITICAL)

		_, err = home.Store.Apply(t.Context(), command.Type_TYPE_SERVICE_DELETE, &command.ServiceDelete{Name: "web"}, "")
		require.NoError(t, err)
		_, err = home.Store.Apply(t.Context(), command.Type_TYPE_CHECK_DELETE, &command.CheckDelete{Node: home.ID, Id: "own"}, "")
		require.NoError(t, err)
		testkit.Until(t, "the checks to end", func() bool { return runners[home.ID].Count() == 0 })
	})
}

func nodeCheck(t *testing.T, n *raftstoretest.Node, node, id string) (status command.Check_Status) {
	t.Helper()
	v, _, err := n.Store.View(t.Context(), raftstore.ReadOptions{})
	require.NoError(t, err)
	defer v.Close()
	require.NoError(t, registry.Of(v).NodeChecks(node, func(_ string, c *record.Check) error {
		if c.Id == id {
			status = command.Check_Status(c.Status)
			return mvcc.ErrStop
		}
		return nil
	}))
	return status
}

// The leader runs the checks of a node that is down until the node is back, or permanently if
// it is no longer a member.
func TestChecksOfAnAbsentNodeAreTakenOver(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		var code atomic.Int64
		code.Store(200)
		addr := serve(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(code.Load())) }))
		home, leader := c.Followers()[0], c.Leader()
		runners := map[string]*Runner{}
		for _, n := range c.Nodes {
			if n != home {
				runners[n.ID] = runOn(t, n)
			}
		}
		r := newRunner(home.Store, hclog.NewNullLogger(), 0, bubbleProbe())
		r.start()
		register(t, home, "a", check("http", command.Check_HTTP, "http://"+addr))
		_, err := home.Store.Apply(t.Context(), command.Type_TYPE_CHECK_SET, &command.CheckSet{Node: home.ID,
			Check: check("own", command.Check_TCP, addr)}, "")
		require.NoError(t, err)
		until := func(want command.Check_Status) {
			t.Helper()
			testkit.Until(t, "the status", func() bool { return statusOf(t, leader, "a", "http") == want })
		}
		until(command.Check_PASSING)
		testkit.Until(t, "the node's check", func() bool { return nodeCheck(t, leader, home.ID, "own") == command.Check_PASSING })
		passed := checkOf(t, leader, "a", "http").ModifyIndex
		r.Close()
		home.Stop()
		testkit.Until(t, "the leader to run the checks", func() bool { return runners[leader.ID].Count() == 2 })
		require.Equal(t, passed, checkOf(t, leader, "a", "http").ModifyIndex, "the status changed although the service did not")
		code.Store(500)
		until(command.Check_CRITICAL)
		code.Store(200)
		until(command.Check_PASSING)

		home.Start()
		back := runOn(t, home)
		testkit.Until(t, "the checks to return to their node", func() bool { return runners[leader.ID].Count() == 0 && back.Count() == 2 })
		code.Store(500)
		until(command.Check_CRITICAL)

		ctx := testkit.Context(t)
		require.NoError(t, leader.Store.RemoveServer(ctx, home.ID))
		back.Close()
		code.Store(200)
		until(command.Check_PASSING)
	})
}
