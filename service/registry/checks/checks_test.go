package checks

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore"
)

// fakeNode records proposals; respond may refuse them.
type fakeNode struct {
	mu      sync.Mutex
	told    []*command.CheckUpdate
	respond func(u *command.CheckUpdate) (*command.Result, error)

	cutOff  atomic.Bool
	servers []raftstore.Server
}

func (n *fakeNode) NodeID() string                     { return "n1" }
func (n *fakeNode) FSM() *fsm.FSM                      { return nil }
func (n *fakeNode) Ready(context.Context) error        { return nil }
func (n *fakeNode) Leader() (id, addr string, ok bool) { return "", "", !n.cutOff.Load() }
func (n *fakeNode) Servers() []raftstore.Server        { return n.servers }

func (n *fakeNode) Apply(_ context.Context, p raftstore.Proposal) (*command.Result, error) {
	u := p.Command.(*command.CheckUpdate)
	n.mu.Lock()
	n.told = append(n.told, u)
	n.mu.Unlock()
	if n.respond != nil {
		return n.respond(u)
	}
	return &command.Result{}, nil
}

func (n *fakeNode) updates() []*command.CheckUpdate {
	n.mu.Lock()
	defer n.mu.Unlock()
	return append([]*command.CheckUpdate(nil), n.told...)
}

// script is a probe with predefined results.
type script struct {
	status atomic.Int32
	runs   atomic.Int64
}

func (s *script) run(context.Context, *record.Check) result {
	s.runs.Add(1)
	return result{status: record.Status(s.status.Load()), output: "as told"}
}

func httpCheck(id string, status record.Status) *record.Check {
	return &record.Check{Id: id, Kind: record.Check_HTTP, Target: "http://x/", CreateIndex: 7,
		Interval: int64(time.Millisecond), Timeout: int64(time.Second), Status: status}
}

func newTestRunner(t *testing.T, n *fakeNode, probe func(context.Context, *record.Check) result) *Runner {
	t.Helper()
	r := newRunner(replica{n}, hclog.NewNullLogger(), 0, probe)
	t.Cleanup(r.Close)
	return r
}

var (
	web  = owner{service: "web", instance: "web-1"}
	here = registration{node: "n1"}
)

func TestOnlyChangesAreTold(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, s := &fakeNode{}, &script{}
		s.status.Store(int32(record.Status_PASSING))
		r := newTestRunner(t, node, s.run)
		r.set(web, here, []*record.Check{httpCheck("http", record.Status_CRITICAL)}, 0)
		testkit.Until(t, "the first result", func() bool { return len(node.updates()) > 0 })
		u := node.updates()[0]
		require.True(t, proto.Equal(u, &command.CheckUpdate{Service: "web", Instance: "web-1", Id: "http",
			Status: record.Status_PASSING, Output: "as told", CreateIndex: 7}), "%v", u)

		passing := httpCheck("http", record.Status_PASSING)
		passing.Output = "as told"
		r.set(web, here, []*record.Check{passing}, 0) // as after replication
		told, runs := len(node.updates()), s.runs.Load()
		testkit.Until(t, "more runs", func() bool { return s.runs.Load() > runs+50 })
		require.LessOrEqual(t, len(node.updates()), told+1,
			"a status that had not changed was told (one may have been on its way)")

		s.status.Store(int32(record.Status_WARNING))
		testkit.Until(t, "the change", func() bool {
			l := node.updates()
			return l[len(l)-1].Status == record.Status_WARNING
		})
	})
}

// A check starts as critical. If its first run fails, the reason is replicated once.
func TestTheFirstResultIsToldAlsoIfItChangesNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, s := &fakeNode{}, &script{}
		s.status.Store(int32(record.Status_CRITICAL))
		r := newTestRunner(t, node, s.run)
		c := httpCheck("http", record.Status_CRITICAL)
		c.CriticalAfter = 1000
		r.set(web, here, []*record.Check{c}, 0)
		testkit.Until(t, "the first result", func() bool { return len(node.updates()) > 0 })
		u := node.updates()[0]
		require.True(t, proto.Equal(u, &command.CheckUpdate{Service: "web", Instance: "web-1", Id: "http",
			Status: record.Status_CRITICAL, Output: "as told", CreateIndex: 7}), "%v", u)

		said := httpCheck("http", record.Status_CRITICAL)
		said.CriticalAfter, said.Output = 1000, "as told" // as after replication
		r.set(web, here, []*record.Check{said}, 0)
		told, runs := len(node.updates()), s.runs.Load()
		testkit.Until(t, "more runs", func() bool { return s.runs.Load() > runs+50 })
		require.LessOrEqual(t, len(node.updates()), told+1, "the same was told again (one may have been on its way)")
	})
}

func TestNodesOwnChecksAreToldForTheNode(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, s := &fakeNode{}, &script{}
		s.status.Store(int32(record.Status_PASSING))
		r := newTestRunner(t, node, s.run)
		r.set(owner{node: "n1", instance: "disk"}, here, []*record.Check{httpCheck("disk", record.Status_CRITICAL)}, 0)
		testkit.Until(t, "the first result", func() bool { return len(node.updates()) > 0 })
		u := node.updates()[0]
		require.Equal(t, []string{"n1", "disk", "", ""}, []string{u.Node, u.Id, u.Service, u.Instance})
	})
}

// The partition that cuts a member off also makes its runs fail.
func TestAMemberWithoutALeaderReportsNothing(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, runs := &fakeNode{}, atomic.Int64{}
		r := newTestRunner(t, node, func(context.Context, *record.Check) result {
			node.cutOff.Store(runs.Add(1) == 1)
			return result{status: record.Status_CRITICAL}
		})
		r.set(web, here, []*record.Check{httpCheck("http", record.Status_PASSING)}, 0)
		time.Sleep(time.Second)
		require.Empty(t, node.updates())
		require.EqualValues(t, 1, runs.Load())
		node.cutOff.Store(false)
		testkit.Until(t, "a result", func() bool { return len(node.updates()) > 0 })
	})
}

func TestOnlyTheShareOfALostMemberMoves(t *testing.T) {
	before, after := members{"n1", "n2", "n3"}, members{"n1", "n3"}
	moves := map[[2]string]int{}
	for i := range 3000 {
		o := owner{service: "web", instance: fmt.Sprint("web-", i)}
		moves[[2]string{before.runner(o, record.SharedNode), after.runner(o, record.SharedNode)}]++
		require.Equal(t, "n2", before.runner(o, "N2"))
	}
	require.InDeltaMapValues(t,
		map[[2]string]int{{"n1", "n1"}: 1000, {"n3", "n3"}: 1000, {"n2", "n1"}: 500, {"n2", "n3"}: 500}, moves, 100)
}

func TestAFailedProposalIsTriedAgain(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var fail atomic.Int64
		node := &fakeNode{respond: func(*command.CheckUpdate) (*command.Result, error) {
			if fail.Add(1) <= 3 {
				return nil, errors.New("no leader")
			}
			return &command.Result{}, nil
		}}
		s := &script{}
		s.status.Store(int32(record.Status_PASSING))
		r := newTestRunner(t, node, s.run)
		c := httpCheck("http", record.Status_CRITICAL)
		r.set(web, here, []*record.Check{c}, 0)
		testkit.Until(t, "a proposal that succeeds", func() bool { return fail.Load() > 3 })
	})
}

func TestRegisteredAnewAndRemoved(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		node, s := &fakeNode{}, &script{}
		s.status.Store(int32(record.Status_PASSING))
		r := newTestRunner(t, node, s.run)
		r.set(web, here, []*record.Check{httpCheck("http", record.Status_CRITICAL)}, 0)
		testkit.Until(t, "the first result", func() bool { return len(node.updates()) > 0 })

		anew := httpCheck("http", record.Status_CRITICAL)
		anew.CreateIndex = 9
		r.set(web, here, []*record.Check{anew, {Id: "ttl", Kind: record.Check_TTL, Ttl: int64(time.Second)}}, 0)
		require.Equal(t, 1, r.Count(), "a TTL check is not ours to run")
		testkit.Until(t, "a result for the new one", func() bool {
			l := node.updates()
			return l[len(l)-1].CreateIndex == 9
		})

		r.set(web, here, nil, 0)
		require.Zero(t, r.Count())
		testkit.Until(t, "the end of runs under way", func() bool { return used(r, &r.quick) == 0 })
	})
}

func TestAtMostSoManyAtOnce(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		var now atomic.Int64
		release := make(chan struct{})
		r := newTestRunner(t, &fakeNode{}, func(ctx context.Context, _ *record.Check) result {
			if n := now.Add(1); n > minSlots {
				t.Errorf("%d checks run at once", n)
			}
			defer now.Add(-1)
			select {
			case <-release:
			case <-ctx.Done():
			}
			return result{status: record.Status_CRITICAL}
		})
		for i := range 5 * minSlots {
			r.set(owner{service: "web", instance: fmt.Sprint(i)}, here,
				[]*record.Check{httpCheck("http", record.Status_CRITICAL)}, 0)
		}
		testkit.Until(t, "a full house", func() bool { return now.Load() == minSlots })
		bubble.Tick()
		close(release)
		testkit.Until(t, "the end of some", func() bool { return now.Load() < minSlots })
	})
}

// The bubble fails the test if a goroutine is left.
func TestCloseLeavesNothingBehind(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		r := newRunner(replica{&fakeNode{}}, hclog.NewNullLogger(),
			0, func(ctx context.Context, _ *record.Check) result {
				<-ctx.Done() // a service that does not respond
				return critical("")
			})
		for i := range 300 {
			c := httpCheck("http", record.Status_PASSING)
			c.Timeout = int64(time.Hour)
			r.set(owner{service: "web", instance: fmt.Sprint(i)}, here, []*record.Check{c}, 0)
		}
		testkit.Until(t, "a full house", func() bool { return used(r, &r.quick) == minSlots })
		r.Close()
		r.set(web, here, []*record.Check{httpCheck("http", record.Status_PASSING)}, 0)
		require.Zero(t, r.Count(), "a closed runner took a check")
	})
}

func TestStreaks(t *testing.T) {
	const (
		P = record.Status_PASSING
		W = record.Status_WARNING
		C = record.Status_CRITICAL
	)
	for _, c := range []struct {
		name       string
		have       record.Status
		pass, crit uint32
		results    []record.Status
		flipAt     int // the result that flips, from 1; 0 = none
	}{
		{"zero means one", C, 0, 0, []record.Status{P}, 1},
		{"three to pass", C, 3, 0, []record.Status{P, P, P}, 3},
		{"a failure begins anew", C, 3, 0, []record.Status{P, P, C, P, P}, 0},
		{"two to fail", P, 0, 2, []record.Status{C, P, C, C}, 4},
		{"a warning is told at once", P, 5, 5, []record.Status{W}, 1},
		{"critical serves again after enough", C, 2, 0, []record.Status{W, W}, 2},
		{"and passing in between does not count less", C, 3, 0, []record.Status{P, P, W}, 3},
		{"from warning to passing takes enough passing", W, 2, 0, []record.Status{P, W, P, P}, 4},
		{"the same is no change", P, 1, 1, []record.Status{P, P}, 0},
	} {
		var s streak
		flipped := 0
		for i, got := range c.results {
			s.add(got)
			if s.flips(c.have, got, c.pass, c.crit) {
				flipped = i + 1
				break
			}
		}
		require.Equal(t, c.flipAt, flipped, c.name)
	}
}
