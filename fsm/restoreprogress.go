package fsm

import (
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/fsm/command"
)

// RestoreProgress returns how far this node is with a restore. The phase returns to RestoreNone
// only after RestoreIndex has changed or the restore was aborted. The FSM does not know about the
// fast-forward that follows. It does not wait for the entry that is being applied.
func (f *FSM) RestoreProgress() (wire.RestoreProgress, error) {
	// The view is first, because the pieces vanish with the old engine while the COMMIT is applied.
	view, err := f.db.View()
	if err != nil {
		return wire.RestoreProgress{}, err
	}
	defer view.Close()
	prepared := f.prepared.Load() // before committing, to which it moves
	if p := f.committing.Load(); p != nil {
		select {
		case <-p.done:
			return p.progress(wire.RestoreBuilding), nil
		default:
			return p.progress(wire.RestoreVerifying), nil
		}
	}
	upload, err := view.Restoring()
	switch {
	case err != nil || upload == nil:
		return wire.RestoreProgress{Phase: wire.RestoreNone}, err
	case prepared.isOf(upload.Id, upload.Chunks):
		return prepared.progress(wire.RestorePreparing), nil
	}
	return wire.RestoreProgress{Phase: wire.RestoreReplicating, DoneBytes: pieceBytes(upload.Chunks)}, nil
}

func (p *preparation) progress(phase string) wire.RestoreProgress {
	return wire.RestoreProgress{Phase: phase, DoneBytes: pieceBytes(p.read.Load()), TotalBytes: pieceBytes(p.chunks)}
}

// pieceBytes returns the size of n full pieces.
func pieceBytes(n uint64) int64 { return int64(n) * command.MaxRestoreChunk }
