package cluster

import (
	"time"

	"github.com/neogan74/konsul/client/wire"
)

// The types of the HTTP API that nodes also send to each other.
type (
	// Status is the cluster as one node sees it.
	Status = wire.Status
	// Peer is a member of the cluster.
	Peer = wire.Peer
	// JoinRequest adds a node or updates its addresses.
	JoinRequest = wire.JoinRequest
	// JoinResponse is the result of a JoinRequest.
	JoinResponse = wire.JoinResult
	// Protection says how a node protects the data.
	Protection = wire.Protection
)

// BootstrapMember is one node of a new cluster.
type BootstrapMember struct {
	ID         string `json:"id"`
	Address    string `json:"address"`
	APIAddress string `json:"api_address"`
	// Incarnation is the id of the data directory that has the node's promise. A node with the same
	// id and another directory cannot be this member.
	Incarnation string `json:"incarnation,omitempty"`
}

// BootstrapValue is the value that the nodes agree on: the cluster's id, members and format.
type BootstrapValue struct {
	ClusterID string            `json:"cluster_id"`
	Members   []BootstrapMember `json:"members"` // sorted by id
	// Format is the newest format of the log that all candidates read. It is 0 for logformat.First,
	// because the version of that format refuses the field.
	Format uint32 `json:"format,omitempty"`
}

// Ballot orders the proposals: by round, then by the proposer's id.
type Ballot struct {
	Round uint64 `json:"round"`
	Node  string `json:"node"`
}

// The phases of a BootstrapRequest, which are those of Paxos.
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
	Ballot Ballot          `json:"ballot"`
	Value  *BootstrapValue `json:"value,omitempty"` // accept and decide
	// Protection is the proposer's, in prepare and accept.
	Protection Protection `json:"protection,omitzero"`
}

// BootstrapResponse is the response to a BootstrapRequest. If OK is false, it has the reason and
// the ballot that the next proposal must exceed.
type BootstrapResponse struct {
	NodeID      string          `json:"node_id"`
	Incarnation string          `json:"incarnation"`
	APIAddress  string          `json:"api_address"`
	OK          bool            `json:"ok"`
	Reason      string          `json:"reason,omitempty"`
	HasState    bool            `json:"has_state"`
	Promised    Ballot          `json:"promised"`
	Accepted    Ballot          `json:"accepted"`
	Value       *BootstrapValue `json:"value,omitempty"` // the accepted value
	Decided     bool            `json:"decided"`         // set if Value is the decided value
	Protection  Protection      `json:"protection,omitzero"`
}

// nodeInfo is a node's response over internal/peer.
type nodeInfo struct {
	ID            string `json:"id"`
	Address       string `json:"address"`
	APIAddress    string `json:"api_address"`
	Applied       uint64 `json:"applied"`
	LastLogTerm   uint64 `json:"last_log_term"`
	LastLogIndex  uint64 `json:"last_log_index"`
	LastContactMS int64  `json:"last_contact_ms"`
	Leader        bool   `json:"leader"`
	Removed       bool   `json:"removed"`
	Incarnation   string `json:"incarnation"`
	Version       string `json:"version"`
	Format        uint32 `json:"format"` // the newest log format that the node reads
	Diverged      bool   `json:"diverged,omitempty"`
	Stale         bool   `json:"stale,omitempty"`   // the node has not kept up with the leader for timing.behindAfter
	Stalled       bool   `json:"stalled,omitempty"` // the node stores no entries
	DiskFull      bool   `json:"disk_full,omitempty"`
	DiskFree      int64  `json:"disk_free,omitempty"`
	DiskWanted    int64  `json:"disk_wanted,omitempty"`
	Clock         int64  `json:"clock,omitempty"` // the wall clock, in milliseconds since 1970

	Protection Protection `json:"protection,omitzero"`
	Demands    Protection `json:"demands,omitzero"` // of new members

	HistorySeconds      int64 `json:"history_seconds,omitempty"`
	HistoryQuietSeconds int64 `json:"history_quiet_seconds,omitempty"`
	HistoryShortened    bool  `json:"history_shortened,omitempty"`
	HistoryFetching     bool  `json:"history_fetching,omitempty"`

	// CopyUnfinished and QuietOldest are those of package history; see leader.checkHistory.
	CopyUnfinished bool   `json:"copy_unfinished,omitempty"`
	QuietOldest    uint64 `json:"quiet_oldest,omitempty"`

	Backup *wire.BackupStatus `json:"backup,omitempty"` // the result of Config.Backup

	// offset is Clock minus this node's clock in the middle of the call; the caller sets it.
	offset time.Duration
	// behind is set by the caller, too; see markBehind.
	behind bool
}
