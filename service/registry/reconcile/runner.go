// Package reconcile keeps the records of the cluster's members up to date, and acts on the health
// of nodes and checks: it ends sessions and deregisters instances. See service/registry/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package reconcile

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/errgroup"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/registry/internal/contact"
)

// Node is the part of the node that the reconcilers use; *raftstore.Store implements it.
type Node interface {
	contact.Node
	// Addr returns the host:port at which other nodes reach this one.
	Addr() string
	FSM() *fsm.FSM
	IsLeader() bool
	LeaderChanges() <-chan struct{}
	// Apply replicates a command.
	Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error)
}

// Config is how this node is registered.
type Config struct {
	// Name is the node's name. If another node has the same name, this node appends its id.
	Name string
	Meta map[string]string
}

const (
	// lostAfter is how long a member must be silent before it counts as lost.
	lostAfter = 10 * time.Second
	// every is the minimum time between two reads of the state by the same reconciler.
	every = time.Second
	// proposalTime bounds the wait for a proposal.
	proposalTime = 10 * time.Second
	// maxPause bounds the pause after failures.
	maxPause = 30 * time.Second
)

// Runner runs the reconcilers from Start to Close.
type Runner struct {
	node Node
	cfg  Config
	log  hclog.Logger

	lostAfter, every time.Duration // equal to the constants, except in tests

	ctx    context.Context // cancelled by Close
	cancel context.CancelFunc
	wg     sync.WaitGroup
}

// Start registers this node as soon as it is a member of a cluster, and runs the leader's
// reconcilers while it leads.
func Start(node Node, cfg Config, log hclog.Logger) *Runner {
	r := newRunner(node, cfg, log)
	r.start()
	return r
}

func newRunner(node Node, cfg Config, log hclog.Logger) *Runner {
	r := &Runner{node: node, cfg: cfg, log: log.Named("catalog"), lostAfter: lostAfter, every: every}
	r.ctx, r.cancel = context.WithCancel(context.Background())
	return r
}

func (r *Runner) start() {
	r.wg.Go(func() {
		r.awaitMembership()
		r.runReconciler(r.ctx, reconciler{name: "registering this node", plan: r.register})
	})
	r.wg.Go(r.watchLeadership)
}

// awaitMembership waits until this node is a member, or until Close. It notices a new cluster at
// its first election. The reconciler would pause for r.every, while requests to the registry wait.
func (r *Runner) awaitMembership() {
	for r.ctx.Err() == nil {
		changed := r.node.LeaderChanges()
		if slices.Contains(r.members(), r.node.NodeID()) {
			return
		}
		select {
		case <-changed:
		case <-time.After(r.every):
		case <-r.ctx.Done():
		}
	}
}

// Close stops the reconcilers and waits for them. Call it before the node is closed.
func (r *Runner) Close() {
	r.cancel()
	r.wg.Wait()
}

// maxProposals is how many commands may be in flight.
const maxProposals = 16

// propose replicates commands, waits for all of them, and returns the first error. A failed
// expectation and a missing record are not errors: the state has changed, and that runs the
// reconciler again.
func (r *Runner) propose(ctx context.Context, all []proto.Message) error {
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(maxProposals)
	for _, m := range all {
		group.Go(func() error {
			if err := ctx.Err(); err != nil {
				return err
			}
			return r.apply(ctx, m)
		})
	}
	return group.Wait()
}

func (r *Runner) apply(ctx context.Context, m proto.Message) error {
	ctx, cancel := context.WithTimeout(ctx, proposalTime)
	defer cancel()
	res, err := r.node.Apply(ctx, raftstore.Own("reconciler", m))
	if err != nil {
		return err
	}
	switch res.Code {
	case command.Result_OK, command.Result_CAS_CONFLICT, command.Result_SESSION_NOT_FOUND,
		command.Result_SERVICE_NOT_FOUND, command.Result_NODE_NOT_FOUND:
		return nil
	}
	return fmt.Errorf("refused: %v", res.Code)
}

// unlessChanged makes a batch of a command that applies only if a record has not changed since
// it was read.
func unlessChanged(expect *command.Expect, part *command.Part) proto.Message {
	return &command.Batch{Expect: []*command.Expect{expect}, Parts: []*command.Part{part}}
}

// setNode replaces the record of a node; have is the one that was read, nil if there is none.
func setNode(have, want *record.Node) proto.Message {
	expect := &command.Expect{Node: want.Id, ModifyIndex: have.GetModifyIndex()}
	return unlessChanged(expect, &command.Part{NodeSet: want})
}

// registered returns the record of a node; nil if it has none.
func (v view) registered(id string) *record.Node {
	if n := v.Node(id); n.Registered() {
		return n
	}
	return nil
}
