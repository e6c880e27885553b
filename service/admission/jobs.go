package admission

// Job is a kind of request that can take long. Each kind has a few slots.
type Job int

// The kinds of jobs.
const (
	BackupJob    Job = iota // a backup or a download
	RestoreJob              // a restore
	TransferJob             // an export, an import, an apply, an undo or a rollback
	RecordingJob            // a CPU profile or a trace
	ProfileJob              // any other profile
)

// jobs has the number of slots of each kind, and the text for a client that gets none. They are
// few, because each backup and each transfer pins old versions, and takes some megabytes. One
// client gets 4 of 6 slots, which leaves one for another address and one for another name.
var jobs = [...]struct {
	slots int64
	busy  string
}{
	BackupJob:    {6, "too many backups at the same time on this node"},
	RestoreJob:   {1, "another restore is in progress on this node"},
	TransferJob:  {6, "too many exports, imports, applies, undos and rollbacks at the same time"},
	RecordingJob: {1, "another CPU profile or trace is in progress on this node"},
	ProfileJob:   {3, "too many profiles at the same time on this node"},
}
