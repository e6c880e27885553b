package cluster

import "time"

// The JSON types of docs/http-api.md, "Cluster", and of messages between nodes.

// Status is the answer to GET /cluster/status. Nodes that look for a cluster use the second half of it.
type Status struct {
	ClusterID    string `json:"cluster_id"`
	NodeID       string `json:"node_id"`
	State        string `json:"state"` // leader, follower, candidate, shutdown, removed
	LeaderID     string `json:"leader_id"`
	LeaderAddr   string `json:"leader_addr"`
	Term         uint64 `json:"term"`
	CommitIndex  uint64 `json:"commit_index"`
	AppliedIndex uint64 `json:"applied_index"`
	Peers        []Peer `json:"peers"`

	Address         string `json:"address"`     // Raft address of this node
	APIAddress      string `json:"api_address"` // API address of this node
	Incarnation     string `json:"incarnation"` // its data directory
	HasState        bool   `json:"has_state"`   // it holds a term, a log or a snapshot of a cluster
	BootstrapExpect int    `json:"bootstrap_expect"`
	TLS             bool   `json:"tls"` // between nodes
	Version         string `json:"version"`
	// Format is the format of the log, as far as this node has applied it; NewestFormat is the newest
	// one that this node reads.
	Format       uint32 `json:"format"`
	NewestFormat uint32 `json:"newest_format"`
}

// Peer is one member as the answering node sees it.
type Peer struct {
	ID         string `json:"id"`
	Address    string `json:"address"`
	APIAddress string `json:"api_address"`
	Voter      bool   `json:"voter"`
	Leader     bool   `json:"leader"`
	// LastContactMS is how long ago the member heard from the leader, in milliseconds by its own clock;
	// 0 for the leader, -1 if the member did not answer within a second or has not heard from a leader
	// yet.
	LastContactMS int64  `json:"last_contact_ms"`
	AppliedIndex  uint64 `json:"applied_index"`
	// Healthy: the member answered, and is the leader or has contact with it.
	Healthy bool `json:"healthy"`
	// Version and Format are the member's version and the newest log format that it reads; "" and 0 if
	// it did not answer.
	Version string `json:"version"`
	Format  uint32 `json:"format"`
	// DiskFull: the member's disk is too full for new data.
	DiskFull bool `json:"disk_full"`
	// ClockOffsetMS is how far the member's clock is ahead of the answering node's, in milliseconds,
	// with an error of up to the time of a request; 0 if it is not known.
	ClockOffsetMS int64 `json:"clock_offset_ms"`
}

// LeaderInfo is GET /cluster/leader.
type LeaderInfo struct {
	LeaderID   string `json:"leader_id"`
	LeaderAddr string `json:"leader_addr"` // Raft address
	APIAddress string `json:"api_address"` // "" until the leader's member record is known
}

// JoinRequest is the body of POST /cluster/join: it adds a node or updates its addresses.
type JoinRequest struct {
	NodeID     string `json:"node_id"`
	Address    string `json:"address"`
	APIAddress string `json:"api_address"`
	// ClusterID, if not empty, must be the cluster's.
	ClusterID string `json:"cluster_id,omitempty"`
	// Voter: absent = yes for a new node, unchanged for a member.
	Voter *bool `json:"voter,omitempty"`
	// Rejoin: the node has the state of this cluster and announces itself again; if it is no longer a
	// member, the answer says Removed and it is not added again.
	Rejoin bool `json:"rejoin,omitempty"`
	// Incarnation is the id of the node's data directory. Requests of nodes always have it. Without it,
	// the request comes from an operator, who changes a member or adds one in advance.
	Incarnation string `json:"incarnation,omitempty"`
	// Format is the newest format of the log that the node reads.
	Format uint32 `json:"format,omitempty"`
}

// JoinResponse answers a join: the node is in the configuration.
type JoinResponse struct {
	ClusterID string `json:"cluster_id"`
	NodeID    string `json:"node_id"`
	LeaderID  string `json:"leader_id"`
	// Voter: it votes already; a new node becomes a voter once it has caught up.
	Voter bool `json:"voter"`
	// Removed: only with Rejoin; the node is no member any more.
	Removed bool `json:"removed,omitempty"`
	// Skipped are the entries of the log that have no effect in this cluster.
	Skipped string `json:"skipped,omitempty"`
}

// BootstrapMember is one node of a new cluster.
type BootstrapMember struct {
	ID         string `json:"id"`
	Address    string `json:"address"`
	APIAddress string `json:"api_address"`
	// Incarnation is the id of the data directory that has the node's promise. A node with the same id
	// and another directory cannot be this member.
	Incarnation string `json:"incarnation,omitempty"`
}

// BootstrapValue is what the nodes agree on: the cluster's id and its members.
type BootstrapValue struct {
	ClusterID string            `json:"cluster_id"`
	Members   []BootstrapMember `json:"members"` // sorted by id
}

// Ballot orders the proposals: by round, then by the proposer's id.
type Ballot struct {
	Round uint64 `json:"round"`
	Node  string `json:"node"`
}

// The phases of a BootstrapRequest; see DESIGN.md.
const (
	PhasePrepare = "prepare"
	PhaseAccept  = "accept"
	PhaseDecide  = "decide"
)

// BootstrapRequest is the body of POST /cluster/bootstrap, which only nodes send.
type BootstrapRequest struct {
	Phase  string          `json:"phase"`
	From   string          `json:"from"`
	Expect int             `json:"expect"`
	Format uint32          `json:"format"` // the newest log format that the sender reads
	Ballot Ballot          `json:"ballot"`
	Value  *BootstrapValue `json:"value,omitempty"` // accept and decide
}

// BootstrapResponse is the answer. If OK is false, it has the reason and the ballot that the next
// proposal must exceed.
type BootstrapResponse struct {
	NodeID      string          `json:"node_id"`
	Incarnation string          `json:"incarnation"`
	OK          bool            `json:"ok"`
	Reason      string          `json:"reason,omitempty"`
	HasState    bool            `json:"has_state"`
	Promised    Ballot          `json:"promised"`
	Accepted    Ballot          `json:"accepted"`
	Value       *BootstrapValue `json:"value,omitempty"` // the accepted value
	Decided     bool            `json:"decided"`         // Value is the decided one
}

// nodeInfo is a node's answer over internal/peer.
type nodeInfo struct {
	ID            string `json:"id"`
	Address       string `json:"address"`
	APIAddress    string `json:"api_address"`
	Applied       uint64 `json:"applied"`
	LastContactMS int64  `json:"last_contact_ms"`
	Leader        bool   `json:"leader"`
	Removed       bool   `json:"removed"`
	Incarnation   string `json:"incarnation"`
	Version       string `json:"version"`
	Format        uint32 `json:"format"` // the newest log format that the node reads
	DiskFull      bool   `json:"disk_full,omitempty"`
	Clock         int64  `json:"clock,omitempty"` // the wall clock, in milliseconds since 1970

	// offset is Clock minus this node's clock in the middle of the call; the caller sets it.
	offset time.Duration
}
