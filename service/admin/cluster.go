package admin

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"slices"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cluster"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service/apierror"
	"github.com/neogan74/konsul/service/permission"
	"github.com/neogan74/konsul/service/request"
)

// Status returns the cluster as this node sees it. It needs cluster: read, and no leader. It takes
// about a second if a member is unreachable.
func (a *Admin) Status(ctx context.Context, c *request.Caller) (wire.Status, error) {
	if err := request.Require(c, permission.On(acl.Cluster, acl.Read)); err != nil {
		return wire.Status{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.backend.Config().ReadTimeout)
	defer cancel()
	status := a.cluster.Status(ctx)
	status.Version = cmp.Or(status.Version, a.cfg.Version)
	status.Peers = a.withNames(status.Peers)
	return status, nil
}

// Peers returns the members of Status, sorted by id.
func (a *Admin) Peers(ctx context.Context, c *request.Caller) ([]wire.Peer, error) {
	if err := request.Require(c, permission.On(acl.Cluster, acl.Read)); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.backend.Config().ReadTimeout)
	defer cancel()
	return a.withNames(a.cluster.Peers(ctx)), nil
}

// withNames returns a copy of peers with their names in the registry.
func (a *Admin) withNames(peers []wire.Peer) []wire.Peer {
	peers = slices.Clone(peers)
	state := a.node.LatestRegistry()
	if state == nil {
		return peers
	}
	for i, p := range peers {
		if n := state.Node(p.ID); n.Registered() {
			peers[i].Name = n.Name
		}
	}
	return peers
}

// MemberAddresses returns the Raft addresses of the members without a request to another node. It
// needs no permission, because clients of Consul ask for them without a token.
func (a *Admin) MemberAddresses() []string { return a.cluster.Addresses() }

// Leader returns the leader with its API address. It needs cluster: read. Errors: no_leader.
func (a *Admin) Leader(c *request.Caller) (wire.Leader, error) {
	if err := request.Require(c, permission.On(acl.Cluster, acl.Read)); err != nil {
		return wire.Leader{}, err
	}
	return a.cluster.LeaderInfo()
}

// Digest hashes this node's complete state at an index, for which it waits; nil = the newest. Only
// one digest runs at a time, because it is expensive. It needs cluster: read. Errors: compacted.
func (a *Admin) Digest(ctx context.Context, c *request.Caller, at *uint64) (wire.Digest, error) {
	node := a.node
	if err := cmp.Or(request.Require(c, permission.On(acl.Cluster, acl.Read)), a.backend.Readable()); err != nil {
		return wire.Digest{}, err
	}
	ctx, cancel := request.LongContextFor(ctx, c, a.backend.JobTimeout())
	defer cancel()
	if at != nil { // first, because an index that is never reached must not block other digests
		waiting, stop := context.WithTimeout(ctx, a.cfg.Timeout)
		defer stop()
		if err := node.WaitPublished(waiting, *at); err != nil {
			return wire.Digest{}, err
		}
	}
	slot := &fair.Reservation{Tenant: c.Tenant()}
	if err := a.digests.Wait(ctx, slot); err != nil {
		return wire.Digest{}, err
	}
	defer a.digests.Release(slot)
	index := *cmp.Or(at, new(a.backend.Published()))
	sum, records, err := node.Digest(ctx, index)
	return wire.Digest{Index: index, Digest: hex.EncodeToString(sum[:]), Records: records}, err
}

// changeCluster requires cluster: write, and calls change with a context that ends after
// Config.Timeout.
func (a *Admin) changeCluster(ctx context.Context, c *request.Caller, change func(context.Context) error) error {
	if err := request.Require(c, permission.On(acl.Cluster, acl.Write)); err != nil {
		return err
	}
	c.Ticket().ExtendDeadlines(a.cfg.Timeout)
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	return apierror.OfWrite(change(ctx))
}

// Join adds a node to this cluster, or updates its addresses. It needs cluster: write. Errors:
// wrong_cluster, member_exists, not_admitted, address_in_use, removed.
func (a *Admin) Join(ctx context.Context, c *request.Caller, in wire.JoinRequest) (res wire.JoinResult, err error) {
	c.AddSubject([]byte(in.NodeID))
	err = a.changeCluster(ctx, c, func(ctx context.Context) (err error) {
		res, err = a.cluster.Join(ctx, in)
		return joinError(err)
	})
	fields := []any{"node", in.NodeID, "address", in.Address}
	if in.Voter != nil {
		fields = append(fields, "voter", *in.Voter)
	}
	if !res.Removed {
		request.LogChange(c, err, "member added or updated on request", fields...)
	}
	return res, err
}

// JoinTo makes this node join another cluster. It tries the API addresses in order, and returns the
// last error if all fail. Permission and errors are those of Join.
func (a *Admin) JoinTo(ctx context.Context, c *request.Caller, addrs []string) (res wire.JoinResult, err error) {
	err = a.changeCluster(ctx, c, func(ctx context.Context) (err error) {
		for _, addr := range addrs {
			res, err = a.cluster.SendJoin(ctx, addr)
			if err == nil || ctx.Err() != nil {
				break
			}
		}
		return joinError(err)
	})
	request.LogChange(c, err, "cluster joined on request", "cluster", res.ClusterID)
	return res, err
}

// joinError makes a removal a final error. Other operations report it as not_ready.
func joinError(err error) error {
	if errors.Is(err, raftstore.ErrRemoved) {
		return apierror.New("removed", "%s", err)
	}
	return err
}

// Bootstrap handles a message with which new nodes agree on the first members; see
// cluster/DESIGN.md. It needs cluster: write.
func (a *Admin) Bootstrap(
	ctx context.Context, c *request.Caller, in cluster.BootstrapRequest,
) (cluster.BootstrapResponse, error) {
	if err := request.Require(c, permission.On(acl.Cluster, acl.Write)); err != nil {
		return cluster.BootstrapResponse{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, a.backend.Config().ReadTimeout)
	defer cancel()
	return a.cluster.Bootstrap(ctx, in)
}

// Leave removes a member. A leader transfers its leadership first. It needs cluster: write. Errors:
// member_not_found, last_voter, would_lose_quorum.
func (a *Admin) Leave(ctx context.Context, c *request.Caller, id string) error {
	if id == "" {
		return apierror.BadRequest("node id is empty")
	}
	c.AddSubject([]byte(id))
	err := a.changeCluster(ctx, c, func(ctx context.Context) error { return a.cluster.Leave(ctx, id) })
	request.LogChange(c, err, "member removed on request", "node", id)
	return err
}

// Transfer moves the leadership to a voter, or with "" to the one with the newest log. It needs
// cluster: write. Errors: member_not_found, not_voter, transfer_failed.
func (a *Admin) Transfer(ctx context.Context, c *request.Caller, to string) (leader string, err error) {
	err = a.changeCluster(ctx, c, func(ctx context.Context) (err error) {
		leader, err = a.cluster.Transfer(ctx, to)
		return err
	})
	request.LogChange(c, err, "leadership transferred on request", "node", cmp.Or(leader, to))
	return leader, err
}

// TakeSnapshot makes the leader take a Raft snapshot, and returns its index. It needs cluster:
// write.
func (a *Admin) TakeSnapshot(ctx context.Context, c *request.Caller) (index uint64, err error) {
	if err := request.Require(c, permission.On(acl.Cluster, acl.Write)); err != nil {
		return 0, err
	}
	ctx, cancel := request.LongContextFor(ctx, c, a.backend.JobTimeout())
	defer cancel()
	index, err = a.cluster.TakeSnapshot(ctx)
	return index, apierror.OfWrite(err)
}
