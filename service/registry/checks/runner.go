// Package checks runs this member's share of the active checks of services and nodes, and
// replicates changes of their status. A host agent runs its checks with it, too.
// DESIGN.md has the details.
//
// This package is not meant for other modules: its API may change in any release.
package checks

import (
	"cmp"
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/raftstore"
)

// Host is the owner of the checks that a runner runs.
type Host interface {
	NodeID() string
	// Report stores a result.
	Report(ctx context.Context, u *command.CheckUpdate) (*command.Result, error)
	// Connected reports whether results count at the moment. The runner skips its runs otherwise.
	Connected() bool
	// SameMachine reports whether another node has the loopback interface of this one.
	SameMachine(node string) bool
}

// Node is the part of a member that the runner uses; *raftstore.Store implements it.
type Node interface {
	NodeID() string
	Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error)
	FSM() *fsm.FSM
	// Ready returns nil when the node has applied everything that was committed at the time of
	// the call.
	Ready(ctx context.Context) error
	Leader() (id, addr string, ok bool)
	Servers() []raftstore.Server
}

const (
	// proposals is the maximum number of status changes in flight.
	proposals = 16
	// proposalTime bounds the wait for one proposal.
	proposalTime = 10 * time.Second
	// soon bounds the delay of the first run of a newly registered check, and of the next run
	// after a change could not be replicated.
	soon = time.Second
)

// Runner runs checks from Start to Close.
type Runner struct {
	host  Host
	log   hclog.Logger
	probe func(ctx context.Context, c *record.Check) result

	metrics *metrics
	ctx     context.Context // cancelled by Close
	cancel  context.CancelFunc
	wg      sync.WaitGroup
	send    *fair.Pool // of proposals

	mu      sync.Mutex
	closed  bool
	tasks   map[owner]map[string]*task // by check id
	members members
	warned  time.Time // when this node last logged that it cannot run checks
	// A check waits in the quick pool unless its last run was slow. Then it waits in the failed
	// pool if it is critical, and otherwise in the slow one.
	quick, slow, failed pool
}

// owner identifies the service instance or the node that checks belong to. node and service
// are folded (keys.Fold). With node, instance is the id of the node's check.
type owner struct{ node, service, instance string }

// home describes where checks were registered.
type home struct {
	// node is the node of the owner. In a task it is Check.Member if the check has one.
	node string
	// heartbeats is set for an instance with a TTL, which is alive as long as it is registered.
	heartbeats bool
}

// Start waits until the node is ready, follows the state and runs its checks. slots is the size of
// each of the three pools, and is clamped to the range from 64 to 512. Metrics are registered with
// reg if it is not nil.
func Start(node Node, log hclog.Logger, slots int, reg prometheus.Registerer) *Runner {
	r := newRunner(replica{node}, log, slots, newProber().run)
	r.metrics = newMetrics(r, reg)
	r.start(node)
	return r
}

// StartOnHost returns a runner for a host agent, which calls Assign after each change of its state.
func StartOnHost(host Host, log hclog.Logger, reg prometheus.Registerer) *Runner {
	r := newRunner(host, log, hostSlots, newProber().run)
	r.metrics = newMetrics(r, reg)
	return r
}

// Assign makes a runner of StartOnHost run all active checks of a state.
func (r *Runner) Assign(state *registry.State) { r.assignAll(state, r.members, soon) }

func (r *Runner) start(node Node) { r.wg.Go(follower{r, node}.follow) }

func newRunner(host Host, log hclog.Logger, slots int, probe func(context.Context, *record.Check) result) *Runner {
	slots = min(max(slots, minSlots), maxSlots)
	r := &Runner{
		host:    host,
		log:     log.Named("checks"),
		probe:   probe,
		quick:   pool{slots: int64(slots)},
		slow:    pool{slots: int64(slots), preempts: true},
		failed:  pool{slots: int64(slots), preempts: true},
		send:    fair.NewPool(proposals),
		tasks:   make(map[owner]map[string]*task),
		members: members{keys.Fold(host.NodeID())},
	}
	r.metrics = newMetrics(r, nil)
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

// Close stops all checks and waits for them to end. Call it before the node is closed.
func (r *Runner) Close() {
	r.mu.Lock()
	r.closed = true
	for _, p := range []*pool{&r.quick, &r.slow, &r.failed} {
		p.waiting = fair.Queue[*task]{} // no further run starts
	}
	for _, tasks := range r.tasks {
		for _, t := range tasks {
			t.end()
		}
	}
	r.tasks = nil
	r.mu.Unlock()
	r.cancel()
	r.wg.Wait()
}

// Count returns the number of checks that this node runs.
func (r *Runner) Count() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := 0
	for _, tasks := range r.tasks {
		n += len(tasks)
	}
	return n
}

// set replaces the tasks of o by those checks in list that this member runs. The first run of a new
// check is at a random time within spread or its interval, whichever is shorter.
func (r *Runner) set(o owner, h home, list []*record.Check, spread time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	have := r.tasks[o]
	next := make(map[string]*task, len(list))
	for _, c := range list {
		h := home{cmp.Or(c.Member, h.node), h.heartbeats}
		if !c.Active() || !keys.SameName(r.members.runner(o, h.node), r.host.NodeID()) {
			continue
		}
		t := have[c.Id]
		if t != nil && t.home == h && sameCheck(t.stored, c) {
			delete(have, c.Id)
			t.stored = c
		} else {
			t = r.newTask(o, h, c, spread)
		}
		next[c.Id] = t
	}
	for _, t := range have {
		t.end()
	}
	if len(next) == 0 {
		delete(r.tasks, o)
		return
	}
	r.tasks[o] = next
}

// sameCheck reports whether a running check can continue with the new definition.
func sameCheck(a, b *record.Check) bool {
	return a == b || (a.CreateIndex == b.CreateIndex && a.SameDefinition(b))
}

// propose replicates a result.
func (r *Runner) propose(ctx context.Context, u *command.CheckUpdate) (*command.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, proposalTime)
	defer cancel()
	return r.host.Report(ctx, u)
}

func jitter(within time.Duration) time.Duration {
	if within <= 0 {
		return 0
	}
	return rand.N(within)
}
