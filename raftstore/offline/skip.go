package offline

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// Skip marks a log entry as skipped on the node with the data directory cfg.DataDir,
// which is not running: the entry will have no effect there. It must be marked on every node that
// has it: others refuse a node that does not skip the same entries.
//
// Skip replays the log into a temporary engine, and accepts only the entry at which that fails. If
// the entry ends the process, the next call accepts it. Durable on return; repeating it changes
// nothing. Errors: ErrLocked, ErrBadConfig, ErrDamaged, and those of the disk.
func Skip(ctx context.Context, cfg raftstore.Config, index uint64) error {
	dir := cfg.DataDir
	lock, err := datadir.Lock(dir)
	if err != nil {
		return err
	}
	defer lock.Close()
	if datadir.ClusterIDOf(dir) == "" {
		return fmt.Errorf("%w: %s is not the data directory of a member", raftstore.ErrBadConfig, dir)
	}
	id, err := datadir.Load(dir, "")
	if err != nil {
		return err
	}
	if slices.Contains(id.SkippedEntries(), index) {
		return nil
	}
	cp, err := startup.ReadCheckpoint(dir)
	if err != nil && !errors.Is(err, statefile.ErrDamaged) {
		return err
	}
	if cp != nil && index <= cp.Index {
		return errApplies(index)
	}
	defer os.RemoveAll(datadir.TrialDir(dir)) // if this fails, the next start removes it
	err = checkFailsAt(ctx, cfg, id, index)
	if store.IsNoSpace(err) {
		return fmt.Errorf("entry %d is not skipped, because the check cannot write a temporary copy of the data: "+
			"free disk space in %s and repeat the command: %w", index, dir, err)
	}
	if err != nil {
		return err
	}
	// The engine may have some writes of the entry, and no replay would overwrite them. The trial
	// has shown that the next start can rebuild the engine.
	if err := store.Reset(dir); err != nil {
		return fmt.Errorf("removing the engine, which may have a part of entry %d: %w", index, err)
	}
	return id.Skip(index)
}

func errApplies(index uint64) error {
	return fmt.Errorf("%w: this node can apply entry %d, so it does not skip it: "+
		"take the index from the error with which the node exits", raftstore.ErrBadConfig, index)
}

// crashMarker is the file that exists while a trial applies the entry at index. It reveals a
// failure that the process cannot report, such as a stack overflow or a lack of memory.
func crashMarker(dir string, index uint64) string {
	return filepath.Join(datadir.TrialDir(dir), fmt.Sprintf("applying-%d", index))
}

// checkFailsAt returns nil if the entry at index is the first one that this node cannot apply.
func checkFailsAt(ctx context.Context, cfg raftstore.Config, id *datadir.Identity, index uint64) error {
	if _, err := os.Stat(crashMarker(cfg.DataDir, index)); err == nil {
		return nil
	}
	trialDir := datadir.TrialDir(cfg.DataDir)
	if err := os.RemoveAll(trialDir); err != nil {
		return fmt.Errorf("removing an earlier temporary engine: %w", err)
	}
	if err := datadir.Make(trialDir); err != nil {
		return err
	}
	options := cfg.Files()
	files, origin, err := startup.OpenTrial(options, id)
	if err != nil {
		return err
	}
	defer files.Close()
	// If the trial waited for disk space and were killed, the crash marker would blame the entry.
	files.DB.Store().StopWaiting()
	r := &recovery{Files: files, dir: cfg.DataDir, origin: origin}
	r.fsm, err = fsm.New(files.DB, options.Logger, nil)
	if err != nil {
		return err
	}
	defer r.fsm.Close()
	return r.replayToFailure(ctx, index)
}

// replayToFailure applies the log up to index, and returns nil if exactly that entry fails.
func (r *recovery) replayToFailure(ctx context.Context, index uint64) error {
	if index < r.firstToApply() {
		return errApplies(index)
	}
	last, err := r.Log.LastIndex()
	if err != nil {
		return fmt.Errorf("reading log: %w", err)
	}
	err = r.applyLog(ctx, min(index-1, last))
	var failed *entryError
	if errors.As(err, &failed) {
		return fmt.Errorf("%w: this node fails before entry %d: %w: use --skip %d",
			raftstore.ErrBadConfig, index, failed, failed.index)
	}
	if err != nil {
		return err
	}
	if index > last {
		return fmt.Errorf("%w: no entry fails on this node, and its log ends at %d, before entry %d: "+
			"if the other nodes fail at that entry, skip it there, "+
			"start them and run `konsul cluster reset` for this one; "+
			"it adopts their skipped entries when it joins", raftstore.ErrBadConfig, last, index)
	}
	marker := crashMarker(r.dir, index)
	if err := os.WriteFile(marker, nil, 0o600); err != nil {
		return fmt.Errorf("recording the attempt to apply entry %d: %w", index, err)
	}
	defer os.Remove(marker)
	err = r.apply(index)
	if errors.As(err, &failed) {
		return ctx.Err()
	}
	if err != nil {
		return err
	}
	return errApplies(index)
}
