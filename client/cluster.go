package client

import (
	"context"
	"net/http"
	"time"
)

// Peer is a member of the cluster, as the answering node sees it.
type Peer struct {
	ID         string `json:"id"`
	Address    string `json:"address"`     // host:port of its Raft listener
	APIAddress string `json:"api_address"` // host:port of its API, or https://host:port
	Voter      bool   `json:"voter"`
	Leader     bool   `json:"leader"`
	// LastContactMS is the time since its last contact with the leader, in milliseconds: 0 for the
	// leader, -1 if it did not answer.
	LastContactMS int64  `json:"last_contact_ms"`
	AppliedIndex  uint64 `json:"applied_index"`
	Healthy       bool   `json:"healthy"`
	// Version and Format are the member's version and the newest format of the log that it reads; "" and
	// 0 if it did not answer.
	Version string `json:"version"`
	Format  uint32 `json:"format"`
	// DiskFull: its disk is too full for new data.
	DiskFull bool `json:"disk_full"`
	// ClockOffsetMS is how far its clock is ahead of the answering node's, in milliseconds, with an
	// error of up to the time of a request; 0 if it did not answer.
	ClockOffsetMS int64 `json:"clock_offset_ms"`
}

// Status is the cluster as one node sees it.
type Status struct {
	ClusterID    string `json:"cluster_id"`
	NodeID       string `json:"node_id"`
	State        string `json:"state"` // leader, follower, candidate, ...
	LeaderID     string `json:"leader_id"`
	LeaderAddr   string `json:"leader_addr"`
	Term         uint64 `json:"term"`
	CommitIndex  uint64 `json:"commit_index"`
	AppliedIndex uint64 `json:"applied_index"`
	Peers        []Peer `json:"peers"`
	Address      string `json:"address"`
	APIAddress   string `json:"api_address"`
	// HasState: the node has the state of a cluster.
	HasState bool `json:"has_state"`
	// BootstrapExpect is how many new nodes are to form the cluster.
	BootstrapExpect int `json:"bootstrap_expect"`
	// Incarnation is the random id of the node's data directory: a node that lost its data has another
	// one.
	Incarnation string `json:"incarnation,omitempty"`
	Version     string `json:"version"`
	// Format is the format of the replicated log. It is raised when every member reads a newer one.
	// NewestFormat is the newest one that this node reads.
	Format       uint32 `json:"format"`
	NewestFormat uint32 `json:"newest_format"`
}

// Leader is the current leader.
type Leader struct {
	ID         string `json:"leader_id"`
	Address    string `json:"leader_addr"`
	APIAddress string `json:"api_address"`
}

// Digest is the SHA-256, in hexadecimal, of a node's complete replicated state at an index. It must be
// equal on all nodes.
type Digest struct {
	Index   uint64 `json:"index"`
	Digest  string `json:"digest"`
	Records uint64 `json:"records"`
}

// JoinRequest describes a node that joins the cluster.
type JoinRequest struct {
	NodeID     string `json:"node_id"`
	Address    string `json:"address"`
	APIAddress string `json:"api_address"`
	ClusterID  string `json:"cluster_id,omitempty"`
	Voter      *bool  `json:"voter,omitempty"`
}

// JoinResult is the result of a join.
type JoinResult struct {
	ClusterID string `json:"cluster_id"`
	NodeID    string `json:"node_id"`
	LeaderID  string `json:"leader_id"`
	// Voter: the node has a vote. A new node gets one when it has caught up.
	Voter bool `json:"voter"`
}

// adminWait is added to the timeout of operations on members.
const adminWait = time.Minute

// Status returns the cluster's status as a node sees it.
func (c *Client) Status(ctx context.Context) (Status, error) {
	var status Status
	err := c.get(ctx, "/cluster/status", &status)
	return status, err
}

// Peers lists the nodes of the cluster.
func (c *Client) Peers(ctx context.Context) ([]Peer, error) {
	var result struct {
		Peers []Peer `json:"peers"`
	}
	err := c.get(ctx, "/cluster/peers", &result)
	return result.Peers, err
}

// Leader returns the leader; ErrNoLeader if there is none at the moment.
func (c *Client) Leader(ctx context.Context) (Leader, error) {
	var leader Leader
	err := c.get(ctx, "/cluster/leader", &leader)
	return leader, err
}

// Digest returns the digest of a node's state at an index, for which it waits; 0 = the newest. Use
// Client.Node to choose the node.
func (c *Client) Digest(ctx context.Context, at uint64) (Digest, error) {
	req := &request{method: http.MethodGet, path: "/cluster/digest", read: true, extra: adminWait}
	if at > 0 {
		req.setUint("at", at)
	}
	var digest Digest
	err := c.call(ctx, req, &digest)
	return digest, err
}

// Join adds a node to the cluster.
func (c *Client) Join(ctx context.Context, join JoinRequest) (JoinResult, error) {
	var result JoinResult
	err := c.post(ctx, "/cluster/join", join, &result)
	return result, err
}

// JoinTo makes a node join the cluster at these API addresses.
func (c *Client) JoinTo(ctx context.Context, addresses ...string) (JoinResult, error) {
	var result JoinResult
	err := c.post(ctx, "/cluster/join", map[string][]string{"join": addresses}, &result)
	return result, err
}

// Leave removes a node from the cluster. A leader transfers leadership first.
func (c *Client) Leave(ctx context.Context, nodeID string) error {
	if nodeID == "" {
		return badRequest("which node is to leave?")
	}
	req := &request{method: http.MethodDelete, path: "/cluster/leave/" + escape(nodeID, false), extra: adminWait}
	return c.call(ctx, req, nil)
}

// Transfer transfers leadership to a node, or with "" to the voter with the newest log. It returns the
// id of the new leader, if the server reports it.
func (c *Client) Transfer(ctx context.Context, to string) (string, error) {
	body := map[string]string{}
	if to != "" {
		body["to"] = to
	}
	var leader Leader
	err := c.post(ctx, "/cluster/transfer", body, &leader)
	return leader.ID, err
}

// Snapshot makes the leader take a Raft snapshot and returns its index.
func (c *Client) Snapshot(ctx context.Context) (uint64, error) {
	var result struct {
		Index uint64 `json:"index"`
	}
	err := c.post(ctx, "/cluster/snapshot", map[string]string{}, &result)
	return result.Index, err
}

func (c *Client) get(ctx context.Context, path string, out any) error {
	return c.call(ctx, &request{method: http.MethodGet, path: path, read: true}, out)
}

func (c *Client) post(ctx context.Context, path string, body, out any) error {
	req, err := postJSON(path, body)
	if err != nil {
		return err
	}
	req.extra = adminWait
	return c.call(ctx, req, out)
}
