package startup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/raftstore/datadir"
)

const (
	recoveringFile   = "recovering.json"
	recoveringFormat = 1
)

// recovering records that offline.Recover is in progress. It may apply entries that no majority
// ever had, so a node with this record must not continue with its old members.
type recovering struct {
	// Snapshot is the id of the snapshot with the new members, which may be incomplete; ""
	// before it is created.
	Snapshot string `json:"snapshot"`
}

// BeginRecovery records that a recovery is in progress. Its result is the snapshot with this id,
// "" before it is created. Durable on return.
func (f *Files) BeginRecovery(snapshotID string) error {
	marker := recovering{Snapshot: snapshotID}
	if err := statefile.Write(filepath.Join(f.dir, recoveringFile), recoveringFormat, marker); err != nil {
		return fmt.Errorf("recording the recovery: %w", err)
	}
	return nil
}

// EndRecovery completes a recovery whose snapshot exists, so that no start uses the older log. It
// returns false if the snapshot does not exist yet: only offline.Recover may continue then.
func (f *Files) EndRecovery() (ended bool, err error) {
	if f.dir == "" {
		return true, nil
	}
	var rec recovering
	path := filepath.Join(f.dir, recoveringFile)
	found, err := statefile.Read(path, recoveringFormat, &rec)
	if errors.Is(err, statefile.ErrDamaged) {
		return false, fmt.Errorf("%w: %w: remove it and repeat `konsul cluster recover`", datadir.ErrDamaged, err)
	}
	if err != nil || !found {
		return !found, err
	}
	if rec.Snapshot == "" {
		return false, nil
	}
	complete, err := f.Snapshots.Has(rec.Snapshot)
	if err == nil && !complete {
		return false, nil
	}
	if err == nil {
		err = f.forgetLog()
	}
	if err != nil {
		return false, fmt.Errorf("ending a recovery: %w", err)
	}
	failpoint.Hit("recover.before-end")
	if err := os.Remove(path); err != nil {
		return false, fmt.Errorf("ending a recovery: %w", err)
	}
	return true, filesys.Sync(f.dir)
}

// forgetLog removes the checkpoint and all entries of the log.
func (f *Files) forgetLog() error {
	if err := dropCheckpoint(f.dir); err != nil {
		return err
	}
	failpoint.Hit("recover.after-checkpoint")
	return f.Log.Clear()
}

// errRecovering is the error of starting a node whose recovery is incomplete.
func errRecovering(dir string) error {
	return fmt.Errorf("%w: a recovery of %s was begun and has not ended: repeat `konsul cluster recover`; "+
		"or, if the other nodes are back, %s", datadir.ErrDamaged, dir, datadir.RecoverySteps(dir))
}
