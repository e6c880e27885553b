package service

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"sync/atomic"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
)

// Admin has the operations on the cluster, this node and backups. A change of the membership or of
// the leader is committed when its operation returns. After Config.AdminTimeout its outcome is
// unknown.
type Admin struct {
	s *Service
	// digests has an element while a digest is computed.
	digests chan struct{}
	// moving is set when Configure has allowed Sync.
	moving atomic.Bool
}

func newAdmin(s *Service) *Admin { return &Admin{s: s, digests: make(chan struct{}, 1)} }

// Status returns the cluster as this node sees it. It needs cluster: read, and no leader. It takes
// about a second if a member is unreachable.
func (a *Admin) Status(ctx context.Context, c *Caller) (wire.Status, error) {
	if err := c.require(On(acl.Cluster, acl.Read)); err != nil {
		return wire.Status{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.s.cfg.ReadTimeout)
	defer cancel()
	status := a.s.cluster.Status(ctx)
	status.Version = cmp.Or(status.Version, a.s.cfg.Version)
	return status, nil
}

// Peers returns the members of Status, sorted by id.
func (a *Admin) Peers(ctx context.Context, c *Caller) ([]wire.Peer, error) {
	if err := c.require(On(acl.Cluster, acl.Read)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.s.cfg.ReadTimeout)
	defer cancel()
	return a.s.cluster.Peers(ctx), nil
}

// Leader returns the leader with its API address. It needs cluster: read. Errors: no_leader.
func (a *Admin) Leader(c *Caller) (wire.Leader, error) {
	if err := c.require(On(acl.Cluster, acl.Read)); err != nil {
		return wire.Leader{}, err
	}
	return a.s.cluster.LeaderInfo()
}

// Digest hashes this node's complete state at an index, for which it waits; nil = the newest. Only
// one digest runs at a time, because it is expensive. It needs cluster: read. Errors: compacted.
func (a *Admin) Digest(ctx context.Context, c *Caller, at *uint64) (wire.Digest, error) {
	node := a.s.node
	if err := cmp.Or(c.require(On(acl.Cluster, acl.Read)), node.Readable()); err != nil {
		return wire.Digest{}, err
	}
	ctx, cancel := c.adminContext(ctx)
	defer cancel()
	defer context.AfterFunc(a.s.stopping, cancel)()
	if at != nil { // first, because an index that is never reached must not block other digests
		if err := node.WaitPublished(ctx, *at); err != nil {
			return wire.Digest{}, err
		}
	}
	select {
	case a.digests <- struct{}{}:
		defer func() { <-a.digests }()
	case <-ctx.Done():
		return wire.Digest{}, ctx.Err()
	}
	index := *cmp.Or(at, new(node.Published()))
	sum, records, err := node.Digest(ctx, index)
	return wire.Digest{Index: index, Digest: hex.EncodeToString(sum[:]), Records: records}, err
}

// adminContext lets the request take Config.AdminTimeout.
func (c *Caller) adminContext(ctx context.Context) (context.Context, context.CancelFunc) {
	c.origin.ExtendDeadlines(c.s.cfg.AdminTimeout)
	return context.WithTimeout(ctx, c.s.cfg.AdminTimeout)
}

// changeCluster requires cluster: write, and calls change with the context of adminContext.
func (c *Caller) changeCluster(ctx context.Context, change func(context.Context) error) error {
	if err := c.require(On(acl.Cluster, acl.Write)); err != nil {
		return err
	}
	ctx, cancel := c.adminContext(ctx)
	defer cancel()
	return outcome(change(ctx))
}

// Join adds a node to this cluster, or updates its addresses. It needs cluster: write. Errors:
// wrong_cluster, member_exists, not_admitted, address_in_use, removed.
func (a *Admin) Join(ctx context.Context, c *Caller, in wire.JoinRequest) (res wire.JoinResult, err error) {
	c.AddSubject([]byte(in.NodeID))
	err = c.changeCluster(ctx, func(ctx context.Context) (err error) {
		res, err = a.s.cluster.Join(ctx, in)
		return joinError(err)
	})
	return res, err
}

// JoinTo makes this node join another cluster. It tries the API addresses in order, and returns the
// last error if all fail. Permission and errors are those of Join.
func (a *Admin) JoinTo(ctx context.Context, c *Caller, addrs []string) (res wire.JoinResult, err error) {
	err = c.changeCluster(ctx, func(ctx context.Context) (err error) {
		for _, addr := range addrs {
			res, err = a.s.cluster.SendJoin(ctx, addr)
			if err == nil || ctx.Err() != nil {
				break
			}
		}
		return joinError(err)
	})
	return res, err
}

// joinError makes a removal a final error. Other operations report it as not_ready.
func joinError(err error) error {
	if errors.Is(err, raftstore.ErrRemoved) {
		return Errorf("removed", "%s", err)
	}
	return err
}

// Bootstrap handles a message with which new nodes agree on the first members; see
// cluster/DESIGN.md. It needs cluster: write.
func (a *Admin) Bootstrap(ctx context.Context, c *Caller, in cluster.BootstrapRequest) (cluster.BootstrapResponse, error) {
	if err := c.require(On(acl.Cluster, acl.Write)); err != nil {
		return cluster.BootstrapResponse{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.s.cfg.ReadTimeout)
	defer cancel()
	return a.s.cluster.Bootstrap(ctx, in)
}

// Leave removes a member. A leader transfers its leadership first. It needs cluster: write. Errors:
// member_not_found, last_voter, would_lose_quorum.
func (a *Admin) Leave(ctx context.Context, c *Caller, id string) error {
	if id == "" {
		return BadRequest("node id is empty")
	}
	c.AddSubject([]byte(id))
	return c.changeCluster(ctx, func(ctx context.Context) error { return a.s.cluster.Leave(ctx, id) })
}

// Transfer moves the leadership to a voter, or with "" to the one with the newest log. It needs
// cluster: write. Errors: member_not_found, not_voter, transfer_failed.
func (a *Admin) Transfer(ctx context.Context, c *Caller, to string) (leader string, err error) {
	err = c.changeCluster(ctx, func(ctx context.Context) (err error) {
		leader, err = a.s.cluster.Transfer(ctx, to)
		return err
	})
	return leader, err
}

// TakeSnapshot makes the leader take a Raft snapshot, and returns its index. It needs cluster:
// write.
func (a *Admin) TakeSnapshot(ctx context.Context, c *Caller) (index uint64, err error) {
	err = c.changeCluster(ctx, func(ctx context.Context) (err error) {
		index, err = a.s.cluster.TakeSnapshot(ctx)
		return err
	})
	return index, err
}
