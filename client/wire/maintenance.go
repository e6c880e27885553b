package wire

// CompactRequest is the body of POST /admin/compact.
type CompactRequest struct {
	// DropHistory also removes all earlier versions, the Raft log and old snapshots, on every
	// member. It needs a leader. Reads, watches, rollbacks and incremental backups that need an
	// earlier index then fail with the code compacted.
	DropHistory bool `json:"drop_history"`
	// Prefix limits DropHistory to the keys with this prefix. The other keys keep their history.
	Prefix string `json:"prefix,omitzero"`
}

// CompactResult is the response to POST /admin/compact and POST /admin/gc.
type CompactResult struct {
	Message string    `json:"message"`
	Before  DiskUsage `json:"before"`
	// After is nil if the work continues in the background after ten minutes.
	After          *DiskUsage `json:"after,omitzero"`
	ReclaimedBytes int64      `json:"reclaimed_bytes"`
	DurationMS     int64      `json:"duration_ms"`
	// SnapshotPostponed is set if no snapshot fits on the disk, so the Raft log keeps the old
	// values.
	SnapshotPostponed bool `json:"snapshot_postponed,omitzero"`
	// Hint is set if the history takes much space, or if the removal of old values is delayed.
	Hint string `json:"hint,omitzero"`
	// Dropped is set if the request has dropped the history.
	Dropped *DroppedHistory `json:"dropped,omitzero"`
}

// DroppedHistory says what a drop has removed from the history of the node that responds.
type DroppedHistory struct {
	// Changes is the number of writes and deletions of keys, counted just before the drop.
	Changes uint64 `json:"changes"`
	// AtLeast is set if the node could not count all changes, usually for lack of time.
	AtLeast bool `json:"at_least,omitzero"`
	// Message is the result in words. It says so if the prefix has matched nothing.
	Message string `json:"message"`
}

// ConfigRequest is the body of POST /admin/config.
type ConfigRequest struct {
	Persistence struct {
		Enabled *bool   `json:"enabled,omitzero"`
		Type    *string `json:"type,omitzero"`
	} `json:"persistence"`
}

// ConfigResult is the response to POST /admin/config.
type ConfigResult struct {
	Message     string `json:"message"`
	Persistence struct {
		Enabled bool   `json:"enabled"`
		Type    string `json:"type"`
		DataDir string `json:"data_dir,omitzero"`
	} `json:"persistence"`
}

// SyncResult describes the data that POST /admin/sync has written.
type SyncResult struct {
	DataDir     string `json:"data_dir"`
	Index       uint64 `json:"index"`
	NumKeys     uint64 `json:"num_keys"`
	NumServices uint64 `json:"num_services"`
	DurationMS  int64  `json:"duration_ms"`
}

// LogLevel is the body of PUT /debug/log-level, and the response to PUT and GET.
type LogLevel struct {
	// Level is one of LogLevels.
	Level string `json:"level"`
}

// LogLevels are the levels of a node's log, from the most detailed one.
var LogLevels = []string{"trace", "debug", "info", "warn", "error"}
