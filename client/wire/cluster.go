package wire

// Status is the response to GET /cluster/status: the cluster as one node sees it.
type Status struct {
	ClusterID    string `json:"cluster_id"`
	NodeID       string `json:"node_id"`
	State        string `json:"state"` // leader, follower, candidate, shutdown, removed, diverged
	LeaderID     string `json:"leader_id"`
	LeaderAddr   string `json:"leader_addr"`
	Term         uint64 `json:"term"`
	CommitIndex  uint64 `json:"commit_index"`
	AppliedIndex uint64 `json:"applied_index"`
	Peers        []Peer `json:"peers"`
	// FailureTolerance is how many more voters may fail before the cluster refuses writes.
	FailureTolerance int `json:"failure_tolerance"`
	// Backup is nil if no member that responds has a schedule of backups.
	Backup *BackupStatus `json:"backup,omitzero"`
	// LastLogTerm and LastLogIndex identify the last entry in the node's log, committed or not. The
	// newer of two logs has the higher term, or the same term and the higher index.
	LastLogTerm  uint64 `json:"last_log_term"`
	LastLogIndex uint64 `json:"last_log_index"`

	// Address and APIAddress are the node's own, as in Peer.
	Address    string `json:"address"`
	APIAddress string `json:"api_address"`
	// Incarnation is the random id of the node's data directory. It changes if the node loses its
	// data.
	Incarnation string `json:"incarnation"`
	// HasState is set if the node has a term, a log or a snapshot of a cluster.
	HasState bool `json:"has_state"`
	// BootstrapExpect is the number of new nodes that form the cluster.
	BootstrapExpect int `json:"bootstrap_expect"`
	// TLS is set if the node uses TLS with other nodes.
	TLS     bool   `json:"tls"`
	Version string `json:"version"`
	// Format is the format of the replicated log. It is raised when every member reads a newer one.
	// NewestFormat is the newest one that this node reads.
	Format       uint32 `json:"format"`
	NewestFormat uint32 `json:"newest_format"`
}

// Peer is a member of the cluster, as the responding node sees it.
type Peer struct {
	ID string `json:"id"`
	// Name is the member's name in the registry; empty while the responding node does not know it.
	Name       string `json:"name,omitempty"`
	Address    string `json:"address"`     // host:port of its Raft listener
	APIAddress string `json:"api_address"` // host:port of its API, or https://host:port
	Voter      bool   `json:"voter"`
	Leader     bool   `json:"leader"`
	// LastContactMS is the time since the member's last contact with a leader, in milliseconds. It
	// is 0 for the leader, and -1 if the member is unreachable or has had no contact yet.
	LastContactMS int64  `json:"last_contact_ms"`
	AppliedIndex  uint64 `json:"applied_index"`
	// Healthy is set if the member responded, and is the leader or has contact with it.
	Healthy bool `json:"healthy"`
	// Behind is set if the member lacks committed entries, and has not kept up with the leader for
	// several seconds. It acknowledges no new write until it has caught up.
	Behind bool `json:"behind"`
	// Stalled is set if the member stores no entries, because its disk hangs or fails.
	Stalled bool `json:"stalled"`
	// Version and Format are the member's version and the newest log format that it reads.
	Version string `json:"version"`
	Format  uint32 `json:"format"`
	// Diverged is set if the member's data differs from the majority's. It serves no requests then.
	Diverged bool `json:"diverged"`
	// LastLogTerm and LastLogIndex are as in Status; 0 if the member was removed or has diverged.
	LastLogTerm  uint64 `json:"last_log_term"`
	LastLogIndex uint64 `json:"last_log_index"`
	// DiskFull is set if the member's disk is too full for new data.
	DiskFull bool `json:"disk_full"`
	// DiskFreeBytes is the free space of that disk; 0 if the member does not measure it.
	DiskFreeBytes int64 `json:"disk_free_bytes,omitempty"`
	// DiskWantedBytes is the free space that the member should have for its next snapshot.
	DiskWantedBytes int64 `json:"disk_wanted_bytes,omitempty"`
	// HistorySeconds is how far back the member has all changes of keys.
	HistorySeconds int64 `json:"history_seconds"`
	// HistoryQuietSeconds and HistoryShortened are as in HistoryHealth.
	HistoryQuietSeconds int64 `json:"history_quiet_seconds"`
	HistoryShortened    bool  `json:"history_shortened"`
	// HistoryFetching is set while the member copies older changes from the others.
	HistoryFetching bool `json:"history_fetching"`
	// ClockOffsetMS is how far the member's clock is ahead of the responding node's, in
	// milliseconds. Its error is at most the duration of a request.
	ClockOffsetMS int64 `json:"clock_offset_ms"`
	// Unreachable is set if the member did not respond within a second. The fields from
	// AppliedIndex to ClockOffsetMS are zero then.
	Unreachable bool `json:"unreachable"`
}

// Available reports whether the member can acknowledge new data.
func (p Peer) Available() bool { return p.Healthy && !p.Behind && !p.Stalled && !p.DiskFull }

// DiskLow reports whether the member has less free disk space than it should have for its data.
func (p Peer) DiskLow() bool { return p.DiskFreeBytes < p.DiskWantedBytes }

// PeerList is the response to GET /cluster/peers.
type PeerList struct {
	Peers []Peer `json:"peers"`
}

// Leader is the response to GET /cluster/leader.
type Leader struct {
	ID      string `json:"leader_id"`
	Address string `json:"leader_addr"` // host:port of its Raft listener
	// APIAddress is empty until the node has the leader's member record.
	APIAddress string `json:"api_address"`
}

// Digest is the SHA-256, in hexadecimal, of a node's complete replicated state at an index. It must
// be equal on all nodes.
type Digest struct {
	Index   uint64 `json:"index"`
	Digest  string `json:"digest"`
	Records uint64 `json:"records"`
}

// JoinRequest is the body of POST /cluster/join. It adds a node or updates its addresses.
type JoinRequest struct {
	NodeID  string `json:"node_id"`
	Address string `json:"address"`
	// APIAddress has no effect in an operator's request: each node reports its own.
	APIAddress string `json:"api_address,omitzero"`
	// ClusterID, if not empty, must be the cluster's.
	ClusterID string `json:"cluster_id,omitzero"`
	// Voter defaults to true for a new node, and to the current value for a member.
	Voter *bool `json:"voter,omitzero"`

	// Rejoin is set by a node that has the state of this cluster and announces itself again. A node
	// that was removed is not added again.
	Rejoin bool `json:"rejoin,omitzero"`
	// Incarnation is the id of the node's data directory. Requests of nodes always have it. Without
	// it, the request comes from an operator, who changes a member or adds one in advance.
	Incarnation string `json:"incarnation,omitzero"`
	// Format is the newest log format that the node reads. Only nodes send it.
	Format uint32 `json:"format,omitzero"`
	// Protection is that of the node. Only nodes send it.
	Protection Protection `json:"protection,omitzero"`
}

// Protection says how a node protects the data.
type Protection struct {
	Tokens     bool `json:"tokens,omitzero"`     // its API requires tokens
	Encryption bool `json:"encryption,omitzero"` // it encrypts its data directory
	Audit      bool `json:"audit,omitzero"`      // it writes an audit log
	// HistoryExclude has the prefixes of the keys whose old values it does not keep.
	HistoryExclude []string `json:"history_exclude,omitempty"`
}

// JoinResult is the result of a join: the node is in the Raft configuration.
type JoinResult struct {
	ClusterID string `json:"cluster_id"`
	NodeID    string `json:"node_id"`
	LeaderID  string `json:"leader_id"`
	// Voter is set if the node votes already. A new node becomes a voter when it has caught up.
	Voter bool `json:"voter"`
	// Removed is set in the result of a Rejoin if the node is no longer a member.
	Removed bool `json:"removed,omitzero"`
	// Skipped lists the entries of the log that have no effect in this cluster.
	Skipped string `json:"skipped,omitzero"`
}

// Left is the response to DELETE /cluster/leave/{id}.
type Left struct {
	Message string `json:"message"`
	NodeID  string `json:"node_id"`
}

// TransferRequest is the body of POST /cluster/transfer.
type TransferRequest struct {
	// To is the id of the new leader; "" = the voter with the newest log.
	To string `json:"to,omitzero"`
}

// Transferred is the response to POST /cluster/transfer.
type Transferred struct {
	Message  string `json:"message"`
	LeaderID string `json:"leader_id"`
}

// SnapshotTaken is the response to POST /cluster/snapshot.
type SnapshotTaken struct {
	Message    string `json:"message"`
	Index      uint64 `json:"index"`
	DurationMS int64  `json:"duration_ms"`
}
