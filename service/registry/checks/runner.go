// Package checks runs this member's share of the active checks of services and nodes, and
// replicates changes of their status. A host agent runs its checks with it, too.
// service/registry/DESIGN.md has the details.
//
// This package is not meant for other modules: its API may change in any release.
package checks

import (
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

// A node is a machine in the registry, and a member is a node that is a server of the cluster. A
// check belongs to a service instance or to a node, which is its owner. A Runner has a task for
// each check that it runs, and a run is one execution of a check.
//
// Suppose that the members are a, b and c, and that the instance web-1 is registered on b with two
// HTTP checks. web-1 owns both, and the runner of b has two tasks. If b is lost, a and c both
// compute which of them takes over the checks of web-1; see members.runner.

// Host connects a runner to the process in which it works: a member, or a host agent, which runs
// the checks of its machine without being a member.
type Host interface {
	// NodeID returns the id of this node.
	NodeID() string
	// Report stores a result.
	Report(ctx context.Context, u *command.CheckUpdate) (*command.Result, error)
	// Connected reports whether results count at the moment. The runner skips its runs otherwise.
	Connected() bool
	// SameMachine reports whether another node has the loopback interface of this one.
	SameMachine(node string) bool
}

// Node is the part of a member that the runner uses; *raftstore.Store implements it. Start makes
// the Host from it.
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
	members members                    // among which the checks are divided
	warned  time.Time                  // when this node last logged that it cannot run checks
	// The pools limit the concurrent runs. There are three, so that checks that hang cannot delay
	// those that respond.
	//
	// A check waits in the quick pool unless its last run was slow. Then it waits in the failed
	// pool if it is critical, and otherwise in the slow one.
	quick, slow, failed pool
}

// owner identifies the service instance or the node that checks belong to. An instance is
// {service: "web", instance: "web-1"}. The checks of a node are assigned one by one, so there
// instance is the id of the check: {node: "b", instance: "disk"}. node and service are in lower
// case (keys.Fold).
type owner struct{ node, service, instance string }

// registration has what a task needs to know about how its owner is registered.
type registration struct {
	// node is the node on which the owner is registered. If that is a living member, it runs the
	// checks. In a task, Check.Member replaces it if it is set: that member has the check's target
	// on its loopback interface.
	node string
	// hasTTL is set for an instance with a TTL, which is alive as long as it is registered.
	hasTTL bool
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

// Assign makes a runner of StartOnHost run all active checks of a state. Such a runner knows no
// members but its own node, so it shares the checks with nobody.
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

// set replaces the tasks of o by those checks in list that this member runs. An unchanged check
// keeps its task, and with it its timer and its count of consecutive results.
//
// The first run of a new check is at a random time within spread or its interval, whichever is
// shorter, so that many new checks do not run at once. With a spread of one minute, a check with
// an interval of 10 s first runs within 10 s, and one with an interval of an hour within a minute.
func (r *Runner) set(o owner, ofOwner registration, list []*record.Check, spread time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return
	}
	old := r.tasks[o]
	next := make(map[string]*task, len(list))
	for _, c := range list {
		if !c.Active() {
			continue // a client reports its results
		}
		reg := ofOwner
		if c.Member != "" {
			reg.node = c.Member
		}
		if !keys.SameName(r.members.runner(o, reg.node), r.host.NodeID()) {
			continue // another member runs it
		}
		t := old[c.Id]
		if t != nil && t.registration == reg && sameCheck(t.stored, c) {
			delete(old, c.Id)
			t.stored = c
		} else {
			t = r.newTask(o, reg, c, spread)
		}
		next[c.Id] = t
	}
	for _, t := range old { // their checks were removed or changed, or have moved to another member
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

// jitter returns a random duration below within, or 0 if within is not positive.
func jitter(within time.Duration) time.Duration {
	if within <= 0 {
		return 0
	}
	return rand.N(within)
}
