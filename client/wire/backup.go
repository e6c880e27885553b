package wire

import (
	"encoding/json"
	"errors"
	"time"
)

// BackupInfo is the header of a backup.
type BackupInfo struct {
	// Index is the index of the state in the backup. Since, if not 0, is the index that an
	// increment starts from.
	Index     uint64    `json:"index"`
	Since     uint64    `json:"since,omitzero"`
	ClusterID string    `json:"cluster_id"`
	CreatedAt time.Time `json:"created_at"`
	Keys      uint64    `json:"keys"`
	Services  uint64    `json:"services"`
}

// Backup is a backup in a node's backup directory, or a state that a restore has replaced.
type Backup struct {
	Path string `json:"path"`
	// SizeBytes is 0 while a replaced state is being saved. Its counts are estimates until then.
	SizeBytes int64 `json:"size_bytes"`
	BackupInfo
	// ReplacedBy and ExpiresAt are set only for a replaced state: the index of its restore, and the
	// time at which it is removed at the latest. Every node accepts its Path in a restore.
	ReplacedBy uint64    `json:"replaced_by,omitzero"`
	ExpiresAt  time.Time `json:"expires_at,omitzero"`
}

// BackupList is the response to GET /backups.
type BackupList struct {
	// Node is the id of the node that has the files.
	Node string `json:"node,omitzero"`
	// Backups are the replaced states that the node keeps, and then the files in the backup
	// directory without scheduled increments. In each group the oldest is first.
	Backups []Backup `json:"backups"`
	// Unreadable are the files there that are damaged, or have another key or an unknown format.
	Unreadable []UnreadableBackup `json:"unreadable,omitempty"`
	// Destination is nil if the node has no schedule.
	Destination *BackupDestination `json:"destination,omitzero"`
}

// UnreadableBackup is a file whose header the node cannot read.
type UnreadableBackup struct {
	Path  string `json:"path"`
	Error string `json:"error"`
}

// BackupDestination is the directory or bucket of the scheduled backups.
type BackupDestination struct {
	Location string `json:"location"`
	// Ranges are ordered by time.
	Ranges []BackupRange `json:"ranges"`
	// Error says why the node cannot list the destination, or why its backups fail.
	Error string `json:"error,omitzero"`
}

// BackupRange is a full backup and the increments after it. A restore can reach each of their
// states.
type BackupRange struct {
	ClusterID string `json:"cluster_id"`
	// Timeline is set if copies of the cluster have saved backups, too. It tells them apart.
	Timeline   string    `json:"timeline,omitzero"`
	From       time.Time `json:"from"`
	To         time.Time `json:"to"`
	FromIndex  uint64    `json:"from_index"`
	ToIndex    uint64    `json:"to_index"`
	Increments int       `json:"increments"`
	SizeBytes  int64     `json:"size_bytes"`
	// Broken marks increments that cannot be restored, because a backup before them is missing.
	Broken bool `json:"broken,omitzero"`
}

// BackupStatus is the state of a cluster's scheduled backups.
type BackupStatus struct {
	// Node is the id of the node that should save them; "" if that is the leader and there is none.
	Node string `json:"node,omitzero"`
	// RecoveryPoint is the time up to which the destination has all writes, by the clock of the
	// node that saved them. It is zero if no member that responds knows of a backup.
	RecoveryPoint time.Time `json:"recovery_point,omitzero"`
	// Timeline is as in BackupRange, once the cluster has left its first timeline.
	Timeline string `json:"timeline,omitzero"`
	// Error says why backups fail, are late, or have no node that saves them.
	Error string `json:"error,omitzero"`
}

// BackupRequest is the body of POST /backup.
type BackupRequest struct {
	// Path names a file in the backup directory; "" = a default name.
	Path string `json:"path,omitzero"`
	// Since, if not 0, selects an increment with the changes after that index.
	Since uint64 `json:"since,omitzero"`
	// Stale backs up the node's own state, which also works without a leader.
	Stale bool `json:"stale,omitzero"`
	// Overwrite replaces an existing file.
	Overwrite bool `json:"overwrite,omitzero"`
}

// BackupResult describes the file that POST /backup has saved.
type BackupResult struct {
	Backup
	DurationMS int64  `json:"duration_ms"`
	SHA256     string `json:"sha256"`
}

// RestoreRequest is the body of POST /restore.
type RestoreRequest struct {
	// Path is a backup in the backup directory, or a full backup and its increments in order.
	Path Paths `json:"path"`
	// WithACL replaces the cluster's tokens and policies by those of the backup.
	WithACL bool `json:"with_acl,omitzero"`
	// DryRun verifies and describes the backup, and changes nothing.
	DryRun bool `json:"dry_run,omitzero"`
}

// Paths is a list of paths. JSON may have a single path as a string.
type Paths []string

// UnmarshalJSON implements json.Unmarshaler.
func (p *Paths) UnmarshalJSON(b []byte) error {
	var one string
	if json.Unmarshal(b, &one) == nil {
		*p = Paths{one}
		return nil
	}
	if json.Unmarshal(b, (*[]string)(p)) != nil {
		return errors.New("must be a string or a list of strings")
	}
	return nil
}

// RestoreResult is the result of a restore.
type RestoreResult struct {
	DurationMS int64 `json:"duration_ms"`
	// DryRun is set if nothing was restored, as requested.
	DryRun bool `json:"dry_run,omitzero"`
	// Index is the index of the restored state; 0 for a dry run.
	Index  uint64      `json:"index"`
	Backup BackupInfo  `json:"backup"`
	ACL    RestoredACL `json:"acl"`
	// Replaced is the state before the restore. To take the restore back, restore its Path with the
	// same WithACL. It is zero for a dry run, and if no member that responds keeps the state.
	Replaced Backup `json:"replaced,omitzero"`
}

// RestoredACL describes the tokens and policies of a restored backup.
type RestoredACL struct {
	// Tokens and Policies are the numbers in the backup.
	Tokens   uint64 `json:"tokens"`
	Policies uint64 `json:"policies"`
	// Restored is false if the cluster has kept its own tokens and policies.
	Restored bool `json:"restored"`
}

// The values of RestoreProgress.Phase, in their order.
const (
	// RestoreNone means that the node has no restore in its log, or has completed it.
	RestoreNone = "none"
	// RestoreReplicating means that the node receives the backup through the log.
	RestoreReplicating = "replicating"
	// RestorePreparing means that the node checks its copy and builds most of the new state, while
	// writes continue.
	RestorePreparing = "preparing"
	// RestoreVerifying means that the node has not finished that, and writes wait for it.
	RestoreVerifying = "verifying"
	// RestoreBuilding means that the node completes the new state and switches to it. Writes wait.
	RestoreBuilding = "building"
	// RestoreFinishing means that the node has the new state, and waits for the snapshot that
	// fast-forwards its log.
	RestoreFinishing = "finishing"
)

// RestoreProgress is the response to GET /restore: how far one node is with a restore, whichever
// node has received the request.
type RestoreProgress struct {
	Phase string `json:"phase"`
	// DoneBytes is the part of the backup that this phase has processed, and TotalBytes the size of
	// the backup. Both are rounded up to 512 KiB; 0 = unknown.
	DoneBytes  int64 `json:"done_bytes,omitzero"`
	TotalBytes int64 `json:"total_bytes,omitzero"`
}

// Activity describes the phase for people. It is empty for RestoreNone and for an unknown phase.
func (p RestoreProgress) Activity() string {
	return map[string]string{
		RestoreReplicating: "copying to all nodes",
		RestorePreparing:   "preparing the new state",
		RestoreVerifying:   "verifying the copy (writes pause)",
		RestoreBuilding:    "switching to the new state (writes pause)",
		RestoreFinishing:   "saving snapshots (writes pause)",
	}[p.Phase]
}
