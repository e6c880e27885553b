package client

import (
	"context"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// The types of the operations on the cluster.
type (
	// Status is the cluster as one node sees it.
	Status = wire.Status
	// BackupStatus is the state of the scheduled backups in a Status.
	BackupStatus = wire.BackupStatus
	// Peer is a member of the cluster.
	Peer = wire.Peer
	// Leader is the current leader.
	Leader = wire.Leader
	// Digest is the hash of a node's replicated state.
	Digest = wire.Digest
	// JoinRequest describes a node that joins the cluster.
	JoinRequest = wire.JoinRequest
	// JoinResult is the result of a join.
	JoinResult = wire.JoinResult
)

// adminWait is added to the timeout of operations on members.
const adminWait = time.Minute

// Status returns the cluster's status as a node sees it.
func (c *Client) Status(ctx context.Context) (Status, error) {
	return fetch[Status](ctx, c, getRequest("/cluster/status"))
}

// Peers lists the nodes of the cluster.
func (c *Client) Peers(ctx context.Context) ([]Peer, error) {
	result, err := fetch[wire.PeerList](ctx, c, getRequest("/cluster/peers"))
	return result.Peers, err
}

// Leader returns the leader; ErrNoLeader if there is none at the moment.
func (c *Client) Leader(ctx context.Context) (Leader, error) {
	return fetch[Leader](ctx, c, getRequest("/cluster/leader"))
}

// Digest returns the digest of a node's state at an index, for which it waits; 0 = the newest. Use
// Client.Node to choose the node.
func (c *Client) Digest(ctx context.Context, at uint64) (Digest, error) {
	req := &request{method: http.MethodGet, path: "/cluster/digest", read: true, extra: adminWait}
	if at > 0 {
		req.setUint("at", at)
	}
	return fetch[Digest](ctx, c, req)
}

// Join adds a node to the cluster.
func (c *Client) Join(ctx context.Context, join JoinRequest) (JoinResult, error) {
	return fetch[JoinResult](ctx, c, adminRequest("/cluster/join", join))
}

// JoinTo makes a node join the cluster at these API addresses.
func (c *Client) JoinTo(ctx context.Context, addresses ...string) (JoinResult, error) {
	return fetch[JoinResult](ctx, c, adminRequest("/cluster/join", map[string][]string{"join": addresses}))
}

// Leave removes a node from the cluster. A leader transfers leadership first.
func (c *Client) Leave(ctx context.Context, nodeID string) error {
	if nodeID == "" {
		return badRequest("the id of the node to remove is empty")
	}
	req := &request{method: http.MethodDelete, path: "/cluster/leave/" + escape(nodeID, false), extra: adminWait}
	return c.call(ctx, req, nil)
}

// Transfer transfers leadership to a node, or with "" to the voter with the newest log. It returns
// the id of the new leader, if the server reports it.
func (c *Client) Transfer(ctx context.Context, to string) (string, error) {
	result, err := fetch[wire.Transferred](ctx, c, adminRequest("/cluster/transfer", wire.TransferRequest{To: to}))
	return result.LeaderID, err
}

// Snapshot makes the leader take a Raft snapshot and returns its index.
func (c *Client) Snapshot(ctx context.Context) (uint64, error) {
	result, err := fetch[wire.SnapshotTaken](ctx, c, adminRequest("/cluster/snapshot", map[string]string{}))
	return result.Index, err
}

// adminRequest returns an operation on members.
func adminRequest(path string, document any) *request {
	return &request{method: http.MethodPost, path: path, document: document, extra: adminWait}
}
