package wire

// The values of Health.Status.
const (
	// NodeHealthy means that the node and all voters work.
	NodeHealthy = "healthy"
	// NodeDegraded means that the node waits for something, has a fault that needs an operator, or
	// that a voter is unavailable.
	NodeDegraded = "degraded"
	// NodeUnhealthy means that the node cannot work, whatever the other nodes do.
	NodeUnhealthy = "unhealthy"
)

// Health is the response to GET /health.
type Health struct {
	// Status is healthy, degraded or unhealthy.
	Status string `json:"status"`
	// Reason says why the node is not healthy, and what to do.
	Reason string `json:"reason,omitempty"`
	// Warnings describe an unsafe or ineffective configuration, a certificate that expires, a disk
	// or registry that is almost full, or a history that has lost quiet changes.
	Warnings    []string          `json:"warnings,omitempty"`
	Persistence PersistenceHealth `json:"persistence"`
	Raft        RaftHealth        `json:"raft"`
}

// PersistenceHealth is the health of a node's engine.
type PersistenceHealth struct {
	Enabled bool   `json:"enabled"`
	Type    string `json:"type"`
	Healthy bool   `json:"healthy"`
	// DiskUsageBytes is the Total of Disk.
	DiskUsageBytes int64     `json:"disk_usage_bytes"`
	Disk           DiskUsage `json:"disk"`
	NumKeys        uint64    `json:"num_keys"`
	NumServices    uint64    `json:"num_services"`
	// RegistryBytes is the estimated memory of all instances, checks and nodes. Registrations are
	// refused above RegistryQuotaBytes.
	RegistryBytes      uint64        `json:"registry_bytes"`
	RegistryQuotaBytes uint64        `json:"registry_quota_bytes"`
	History            HistoryHealth `json:"history"`
}

// DiskUsage is the size of a node's files by part, in bytes.
type DiskUsage struct {
	SST       int64 `json:"sst"`
	VLog      int64 `json:"vlog"`
	Mem       int64 `json:"mem"`
	History   int64 `json:"history"`
	Raft      int64 `json:"raft"`
	Snapshots int64 `json:"snapshots"`
	Backups   int64 `json:"backups"`
}

// Total returns the size of the data directory: all parts except Backups.
func (u DiskUsage) Total() int64 { return u.SST + u.VLog + u.Mem + u.History + u.Raft + u.Snapshots }

// HistoryHealth describes a node's history and its bounds.
type HistoryHealth struct {
	// OldestIndex and Seconds are how far back the node has all changes of keys.
	OldestIndex uint64 `json:"oldest_index"`
	Seconds     int64  `json:"seconds"`
	// QuietOldestIndex and QuietSeconds are how far back it has those of rarely written keys.
	QuietOldestIndex uint64 `json:"quiet_oldest_index"`
	QuietSeconds     int64  `json:"quiet_seconds"`
	// Shortened is set if it has lost quiet changes that are younger than the retention.
	Shortened  bool  `json:"shortened"`
	Bytes      int64 `json:"bytes"`
	LimitBytes int64 `json:"limit_bytes"`
	// RetentionSeconds is the option persistence.history_retention.
	RetentionSeconds int64 `json:"retention_seconds"`
	// Fetching is set while the node copies older changes from other members.
	Fetching bool `json:"fetching"`
	// FullBackupIndex is the index of the newest full backup; 0 = none is known.
	FullBackupIndex uint64 `json:"full_backup_index"`
	// IncrementPossible is set if the node can take an increment since that backup.
	IncrementPossible bool `json:"increment_possible"`
}

// RaftHealth is a node's state in the cluster.
type RaftHealth struct {
	Healthy       bool   `json:"healthy"`
	NodeID        string `json:"node_id"`
	State         string `json:"state"`
	LeaderID      string `json:"leader_id"`
	Term          uint64 `json:"term"`
	CommitIndex   uint64 `json:"commit_index"`
	AppliedIndex  uint64 `json:"applied_index"`
	LastContactMS int64  `json:"last_contact_ms"`
	// FailureTolerance is how many more voters may fail.
	FailureTolerance int `json:"failure_tolerance"`
}

// Probe is the response to GET /health/live and GET /health/ready.
type Probe struct {
	Status string `json:"status"`
}
