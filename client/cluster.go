package client

import (
	"context"
	"net/http"
	"time"

	"github.com/neogan74/konsul/client/apicall"
	"github.com/neogan74/konsul/client/wire"
)

// Cluster has the calls that inspect and change the members of the cluster. [Client.Cluster]
// returns it.
type Cluster struct{ client *Client }

// Cluster returns the operators' calls for the members and the leader.
func (c *Client) Cluster() Cluster { return Cluster{c} }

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

// Node returns a client of one address only, with the same settings, token and connections. A name
// counts as one node here: the first of its IP addresses that accepts a connection.
//
// If the client uses HTTPS for any of its addresses, an address without a scheme means HTTPS.
func (c Cluster) Node(address string) (*Client, error) {
	node, err := c.client.caller.Node(address)
	if err != nil {
		return nil, err
	}
	return c.client.with(node), nil
}

// Nodes returns a client like that of Node for each address, and for each IP address of a name. A
// name counts as one node if its lookups have failed, or if ctx ends before the first one.
func (c Cluster) Nodes(ctx context.Context) []*Client {
	var nodes []*Client
	for _, node := range c.client.caller.Nodes(ctx) {
		nodes = append(nodes, c.client.with(node))
	}
	return nodes
}

// Status returns the cluster's status as a node sees it.
func (c Cluster) Status(ctx context.Context) (Status, error) {
	return c.client.fetch[Status](ctx, getRequest("/cluster/status"))
}

// Peers lists the nodes of the cluster.
func (c Cluster) Peers(ctx context.Context) ([]Peer, error) {
	result, err := c.client.fetch[wire.PeerList](ctx, getRequest("/cluster/peers"))
	return result.Peers, err
}

// Leader returns the leader; ErrNoLeader if there is none at the moment.
func (c Cluster) Leader(ctx context.Context) (Leader, error) {
	return c.client.fetch[Leader](ctx, getRequest("/cluster/leader"))
}

// Digest returns the digest of a node's state at an index, for which it waits; 0 = the newest. Use
// Cluster.Node to choose the node. It reads all data, so only the context bounds its time.
func (c Cluster) Digest(ctx context.Context, at uint64) (Digest, error) {
	req := &request{Method: http.MethodGet, Path: "/cluster/digest", Read: true, NoTimeout: true}
	if at > 0 {
		req.setUint("at", at)
	}
	return c.client.fetch[Digest](ctx, req)
}

// Join adds a node to the cluster.
func (c Cluster) Join(ctx context.Context, join JoinRequest) (JoinResult, error) {
	return c.client.fetch[JoinResult](ctx, adminRequest("/cluster/join", join))
}

// JoinTo makes a node join the cluster at these API addresses.
func (c Cluster) JoinTo(ctx context.Context, addresses ...string) (JoinResult, error) {
	return c.client.fetch[JoinResult](ctx, adminRequest("/cluster/join", map[string][]string{"join": addresses}))
}

// Leave removes a node from the cluster. A leader transfers leadership first.
func (c Cluster) Leave(ctx context.Context, nodeID string) error {
	if nodeID == "" {
		return apicall.BadRequest("the id of the node to remove is empty")
	}
	req := &request{Method: http.MethodDelete, Path: "/cluster/leave/" + escape(nodeID, false), Extra: adminWait}
	return c.client.call(ctx, req, nil)
}

// Transfer transfers leadership to a node, or with "" to the voter with the newest log. It returns
// the id of the new leader, if the server reports it.
func (c Cluster) Transfer(ctx context.Context, to string) (string, error) {
	req := adminRequest("/cluster/transfer", wire.TransferRequest{To: to})
	result, err := c.client.fetch[wire.Transferred](ctx, req)
	return result.LeaderID, err
}

// Snapshot makes the leader take a Raft snapshot and returns its index. It writes all data, so only
// the context bounds its time.
func (c Cluster) Snapshot(ctx context.Context) (uint64, error) {
	req := &request{Method: http.MethodPost, Path: "/cluster/snapshot", Document: map[string]string{}, NoTimeout: true}
	result, err := c.client.fetch[wire.SnapshotTaken](ctx, req)
	return result.Index, err
}

// adminRequest returns an operation on members.
func adminRequest(path string, document any) *request {
	return &request{Method: http.MethodPost, Path: path, Document: document, Extra: adminWait}
}
