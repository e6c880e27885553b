package apitest

import (
	"context"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// Node is a service.Node whose methods tests can replace; for a nil field the embedded node is
// called.
type Node struct {
	service.Node
	ApplyFunc     func(ctx context.Context, p raftstore.Proposal) (*command.Result, error)
	ViewFunc      func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error)
	ReadIndexFunc func(ctx context.Context) (uint64, error)
	SubscribeFunc func(f fsm.Filter, from uint64) (service.Subscription, error)
	DigestFunc    func(ctx context.Context, index uint64) ([32]byte, uint64, error)
	UsageFunc     func() (mvcc.Usage, error)
	StateFunc     func() string
	ReadyFunc     func(ctx context.Context) error
}

// Apply implements service.Node.
func (n *Node) Apply(ctx context.Context, p raftstore.Proposal) (*command.Result, error) {
	if n.ApplyFunc != nil {
		return n.ApplyFunc(ctx, p)
	}
	return n.Node.Apply(ctx, p)
}

// View implements service.Node.
func (n *Node) View(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
	if n.ViewFunc != nil {
		return n.ViewFunc(ctx, o)
	}
	return n.Node.View(ctx, o)
}

// ReadIndex implements service.Node.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	if n.ReadIndexFunc != nil {
		return n.ReadIndexFunc(ctx)
	}
	return n.Node.ReadIndex(ctx)
}

// Subscribe implements service.Node.
func (n *Node) Subscribe(f fsm.Filter, from uint64) (service.Subscription, error) {
	if n.SubscribeFunc != nil {
		return n.SubscribeFunc(f, from)
	}
	return n.Node.Subscribe(f, from)
}

// Digest implements service.Node.
func (n *Node) Digest(ctx context.Context, index uint64) ([32]byte, uint64, error) {
	if n.DigestFunc != nil {
		return n.DigestFunc(ctx, index)
	}
	return n.Node.Digest(ctx, index)
}

// Usage implements service.Node.
func (n *Node) Usage() (mvcc.Usage, error) {
	if n.UsageFunc != nil {
		return n.UsageFunc()
	}
	return n.Node.Usage()
}

// State implements service.Node.
func (n *Node) State() string {
	if n.StateFunc != nil {
		return n.StateFunc()
	}
	return n.Node.State()
}

// Ready implements service.Node.
func (n *Node) Ready(ctx context.Context) error {
	if n.ReadyFunc != nil {
		return n.ReadyFunc(ctx)
	}
	return n.Node.Ready(ctx)
}

// Cluster is an admin.Cluster with function fields; for a nil field the result is zero.
type Cluster struct {
	StatusFunc    func() cluster.Status
	PeersFunc     func() []cluster.Peer
	LeaderFunc    func() (wire.Leader, error)
	JoinFunc      func(cluster.JoinRequest) (cluster.JoinResponse, error)
	SendJoinFunc  func(addr string) (cluster.JoinResponse, error)
	BootstrapFunc func(cluster.BootstrapRequest) (cluster.BootstrapResponse, error)
	LeaveFunc     func(id string) error
	TransferFunc  func(to string) (string, error)
	SnapshotFunc  func() (uint64, error)
	FaultFunc     func() error
}

// Fault implements admin.Cluster.
func (c *Cluster) Fault() error {
	if c.FaultFunc != nil {
		return c.FaultFunc()
	}
	return nil
}

// Status implements admin.Cluster.
func (c *Cluster) Status(context.Context) (s cluster.Status) {
	if c.StatusFunc != nil {
		s = c.StatusFunc()
	}
	return s
}

// Peers implements admin.Cluster.
func (c *Cluster) Peers(context.Context) (p []cluster.Peer) {
	if c.PeersFunc != nil {
		p = c.PeersFunc()
	}
	return p
}

// Addresses implements admin.Cluster.
func (c *Cluster) Addresses() (all []string) {
	for _, p := range c.Peers(context.Background()) {
		all = append(all, p.Address)
	}
	return all
}

// LeaderInfo implements admin.Cluster.
func (c *Cluster) LeaderInfo() (i wire.Leader, err error) {
	if c.LeaderFunc != nil {
		i, err = c.LeaderFunc()
	}
	return i, err
}

// Join implements admin.Cluster.
func (c *Cluster) Join(_ context.Context, r cluster.JoinRequest) (res cluster.JoinResponse, err error) {
	if c.JoinFunc != nil {
		res, err = c.JoinFunc(r)
	}
	return res, err
}

// SendJoin implements admin.Cluster.
func (c *Cluster) SendJoin(_ context.Context, addr string) (res cluster.JoinResponse, err error) {
	if c.SendJoinFunc != nil {
		res, err = c.SendJoinFunc(addr)
	}
	return res, err
}

// Bootstrap implements admin.Cluster.
func (c *Cluster) Bootstrap(_ context.Context, r cluster.BootstrapRequest) (res cluster.BootstrapResponse, err error) {
	if c.BootstrapFunc != nil {
		res, err = c.BootstrapFunc(r)
	}
	return res, err
}

// Leave implements admin.Cluster.
func (c *Cluster) Leave(_ context.Context, id string) (err error) {
	if c.LeaveFunc != nil {
		err = c.LeaveFunc(id)
	}
	return err
}

// Transfer implements admin.Cluster.
func (c *Cluster) Transfer(_ context.Context, to string) (leader string, err error) {
	if c.TransferFunc != nil {
		leader, err = c.TransferFunc(to)
	}
	return leader, err
}

// TakeSnapshot implements admin.Cluster.
func (c *Cluster) TakeSnapshot(context.Context) (index uint64, err error) {
	if c.SnapshotFunc != nil {
		index, err = c.SnapshotFunc()
	}
	return index, err
}
