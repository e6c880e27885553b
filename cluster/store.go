package cluster

import (
	"context"
	"fmt"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/disk"
)

// The parts of *raftstore.Store that this package uses.
type (
	// clusterState says whether the node belongs to a cluster, and to which.
	clusterState interface {
		ClusterID() string
		HasState() bool
		// Removed is durable. The store also changes it when a member refuses this node, and when
		// the node is added again.
		Removed() bool
	}
	// identity is the node's id, its directory id and its cluster.
	identity interface {
		clusterState
		NodeID() string
		Incarnation() string
		SetClusterID(id string) error
		Skipped() string
		SetSkipped(list string) error
		MarkRemoved() error
		Bootstrap(clusterID string, format uint32, servers []raftstore.Server) error
	}
	// health has the conditions that keep a node from serving or from storing data.
	health interface {
		// Diverged returns an error if this node's data differs from the majority's.
		Diverged() error
		// Stalled returns an error if this node stores no entries, because its disk hangs or fails.
		Stalled() error
		Disk() *disk.Monitor
	}
	// raftView is this node's view of the cluster.
	raftView interface {
		Leader() (id, raftAddr string, ok bool)
		IsLeader() bool
		State() string
		Term() uint64
		CommitIndex() uint64
		AppliedIndex() uint64
		// LastLog identifies the last entry in this node's log, committed or not.
		LastLog() (term, index uint64)
		Format() uint32
		LeaderChanges() <-chan struct{}
		LastContact() time.Duration
		KeptUpWithin(limit time.Duration) bool
		Servers() []raftstore.Server
		ReadIndex(ctx context.Context) (uint64, error)
	}
	// membership has the operations that only the leader can do.
	membership interface {
		AddNonvoter(ctx context.Context, id, addr string) error
		Promote(ctx context.Context, id string) error
		Demote(ctx context.Context, id string) error
		RemoveServer(ctx context.Context, id string) error
		Transfer(ctx context.Context, id string) error
		AskMember(ctx context.Context, id, addr string)
	}
	// state is the replicated state.
	state interface {
		Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error)
		FSM() *fsm.FSM
		DB() *mvcc.DB
		View(ctx context.Context, o raftstore.ReadOptions) (*mvcc.View, raftstore.ReadInfo, error)
		TakeSnapshot(ctx context.Context) error
		SetDuplicateID(duplicate bool)
	}
	// Store combines these parts; *raftstore.Store implements it.
	Store interface {
		identity
		health
		raftView
		membership
		state
	}
)

// memberRecords returns the member records by id, as this node has applied them.
func memberRecords(store state) (map[string]*record.Member, error) {
	view, err := store.DB().View()
	if err != nil {
		return nil, fmt.Errorf("reading members: %w", err)
	}
	defer view.Close()
	list, err := fsm.Members(view)
	if err != nil {
		return nil, err
	}
	out := make(map[string]*record.Member, len(list))
	for _, r := range list {
		out[r.Id] = r
	}
	return out, nil
}
