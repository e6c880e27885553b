package startup

import (
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/ioerr"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
)

// Origin is the point from which Raft continues.
type Origin struct {
	// Base is the snapshot or the checkpoint after which Raft replays the log; nil = the beginning.
	Base *raft.SnapshotMeta
	// Newest is the newest usable snapshot; nil = none. Header is its header.
	Newest *raft.SnapshotMeta
	Header snapshot.Header
	// Restore: Raft has to restore Newest into the engine.
	Restore bool
	// Corrupt are the corrupt snapshots, which a new one must replace.
	Corrupt []string
	// SnapshotGone: the log does not continue from any intact snapshot, so a new one is needed.
	SnapshotGone bool
	// Checkpoint is the index of the last checkpoint, also if the engine has lost it; 0 = none.
	Checkpoint uint64

	clusterID string // of Base; "" = unknown
}

// MadeAt is when Newest was made; zero = unknown.
func (o Origin) MadeAt() time.Time {
	if o.Header.CreatedAt == 0 {
		return time.Time{}
	}
	return time.Unix(0, o.Header.CreatedAt)
}

// decision finds the origin and opens the engine, which is kept if it can be trusted.
type decision struct {
	Options
	id          *datadir.Identity
	keys        *encryption.Directory
	log         *raftlog.Log
	term        uint64 // of Raft
	snapshots   *snapstore.Store
	unsynced    bool // see datadir.Unsynced
	forRecovery bool // the operator accepts that entries may be lost

	db          *mvcc.DB
	first, last uint64 // of the log; 0 = empty
}

// run opens the engine and returns the origin.
func (d *decision) run() (Origin, error) {
	var out Origin
	var err error
	d.first, err = d.log.FirstIndex()
	if err != nil {
		return out, fmt.Errorf("reading log: %w", err)
	}
	d.last, err = d.log.LastIndex()
	if err != nil {
		return out, fmt.Errorf("reading log: %w", err)
	}
	found, err := d.quickCheck()
	if err != nil {
		return out, err
	}
	snapIndex := found.index()
	if snapIndex > 0 && d.last == 0 && d.term == 0 {
		// The entries since then, and the votes that this node gave, are lost with the log.
		return out, fmt.Errorf("%w: there is a snapshot up to index %d, but the raft log is gone: put %s back, or %s",
			datadir.ErrDamaged, snapIndex, d.log.Dir, datadir.RecoverySteps(d.DataDir))
	}
	if err := d.checkTerm(found.meta); err != nil {
		return out, err
	}
	cp, err := d.checkpoint()
	if err != nil {
		return out, err
	}
	if cp != nil {
		out.Checkpoint = cp.Index
	}
	if err := d.checkEnd(out.Checkpoint, max(d.last, snapIndex)); err != nil {
		return out, err
	}
	var fresh bool
	d.db, fresh, err = d.engine(snapIndex)
	if err != nil {
		return out, err
	}
	if !fresh {
		trusted, err := d.trustEngine(&out, found, cp)
		if err != nil || trusted {
			return out, err
		}
	}
	// Raft restores the engine from the snapshot, so all of it must be correct.
	found, err = d.verify(found)
	if err != nil {
		return out, err
	}
	out.Newest, out.Header = found.meta, found.header
	out.Base = found.meta
	out.Restore = found.meta != nil
	out.clusterID = found.header.ClusterID
	if err := d.checkLog(out.Base); err != nil {
		return out, err
	}
	// Only now is it certain that the snapshot and the log can replace the engine.
	if !d.canReplayAfter(found.intactIndex()) {
		d.db, err = d.reset(d.db, "it no longer has the state of an intact checkpoint or snapshot", found.intactIndex())
		return out, err
	}
	d.db.Store().SetCounts(found.intactIndex(), found.counts())
	return out, nil
}

// canReplayAfter reports whether the engine still has the state that the entries after index read.
// The engine drops old versions up to the newest checkpoint or snapshot, so this is false only if
// that is lost or corrupt.
func (d *decision) canReplayAfter(index uint64) bool {
	watermark := d.db.Watermark()
	// A replay skips the entries up to the last restore.
	return index >= watermark || lastReset(d.db).GetIndex() >= watermark
}

// checkEnd refuses a log that has lost acknowledged entries at its end: this node could help to
// elect a leader that lacks them. An engine that is ahead of the log reveals such a loss, but the
// engine may be damaged as well, so this compares the checkpoint.
func (d *decision) checkEnd(checkpoint, end uint64) error {
	if checkpoint <= end || d.forRecovery {
		return nil
	}
	return fmt.Errorf("%w: this node has applied entries up to %d, but the raft log and the snapshots end at %d: "+
		"put %s back, or %s",
		datadir.ErrDamaged, checkpoint, end, d.log.Dir, datadir.RecoverySteps(d.DataDir))
}

// checkTerm refuses a vote file that is older than the log or the snapshot, which may be nil. Raft
// stores a term before any entry of that term, so this node has lost votes, and could vote twice in
// one term.
func (d *decision) checkTerm(snapshot *raft.SnapshotMeta) error {
	lastTerm := d.log.TermOf(d.last)
	if snapshot != nil {
		lastTerm = max(lastTerm, snapshot.Term)
	}
	if d.term >= lastTerm || d.forRecovery {
		return nil
	}
	return fmt.Errorf("%w: this node has an entry of term %d, but %s has only term %d: put the newer file back, or %s",
		datadir.ErrDamaged, lastTerm, filepath.Join(d.log.Dir, datadir.VoteFile), d.term,
		datadir.RecoverySteps(d.DataDir))
}

// trustEngine reports whether the engine has everything up to a point from which raft can continue:
// a checkpoint, or the newest snapshot, which is then not read.
func (d *decision) trustEngine(out *Origin, found snapshots, cp *Checkpoint) (bool, error) {
	durable := d.db.DurableIndex()
	hasCheckpoint := cp != nil && cp.usable(durable, d.first, d.last, d.log.TermOf)
	logEndsBeforeCorrupt := len(found.corrupt) > 0 && d.last < found.newest
	switch {
	case hasCheckpoint && cp.Index >= found.intactIndex() && Linked(d.first, found.intactIndex()):
		out.Base = cp.meta()
		out.clusterID = cp.ClusterID
		d.db.Store().SetCounts(cp.Index, cp.counts())
	case found.meta == nil || found.intactIndex() > durable || logEndsBeforeCorrupt:
		// A snapshot on disk does not prove that the engine has its state: raft stores a
		// received one before it is restored. Only the engine's record counts.
		return false, nil
	default:
		out.Base = found.meta
		out.clusterID = found.header.ClusterID
		d.db.Store().SetCounts(found.intactIndex(), found.counts())
	}
	if d.last > 0 && d.first > out.Base.Index+1 {
		return false, nil // the log does not continue from there
	}
	if !d.canReplayAfter(out.Base.Index) {
		return false, nil
	}
	out.Newest = found.meta
	out.Header = found.header
	out.Corrupt = found.corrupt
	out.SnapshotGone = d.first > found.intactIndex()+1
	d.db.Publish(out.Base.Index)
	return true, d.checkLog(out.Base)
}

// Linked is false if the first entry of the log follows the snapshot, as after a restore. Raft
// treats its starting point as its newest snapshot. If that is a later checkpoint, a leader cannot
// send entries to a follower that has the real snapshot, because the entry before them is missing,
// and sends the snapshot forever.
func Linked(first, snapIndex uint64) bool { return snapIndex == 0 || first != snapIndex+1 }

func (d *decision) checkpoint() (*Checkpoint, error) {
	if d.DataDir == "" {
		return nil, nil
	}
	cp, err := ReadCheckpoint(d.DataDir)
	if errors.Is(err, statefile.ErrDamaged) {
		d.Logger.Warn("the checkpoint is damaged; the start takes longer", "error", err)
		return nil, nil
	}
	return cp, err
}

// checkLog reads the entries that raft will apply, to find damaged entries before raft does.
func (d *decision) checkLog(base *raft.SnapshotMeta) error {
	from := d.first
	if base != nil {
		from = max(from, base.Index+1)
	}
	if d.last == 0 || d.DataDir == "" {
		return nil
	}
	if err := d.log.Check(from, d.last); err != nil {
		if ioerr.Fixable(err) {
			return fmt.Errorf("reading log: %w", err)
		}
		return fmt.Errorf("reading log %s: %w: %s", d.log.Dir, err, datadir.RecoverySteps(d.DataDir))
	}
	return nil
}

// engine opens the engine, or a new one (fresh) if it cannot be trusted.
func (d *decision) engine(snapIndex uint64) (db *mvcc.DB, fresh bool, err error) {
	if err := d.noteMissingEngine(); err != nil {
		return nil, false, err
	}
	var why string
	db, err = OpenEngine(d.Options, d.keys)
	switch {
	case errors.Is(err, mvcc.ErrCorrupt):
		if err := d.noteLostEngine(); err != nil {
			return nil, false, err
		}
		why = err.Error()
	case err != nil:
		return nil, false, err
	case d.DataDir == "":
		return db, false, nil
	case d.unsynced && (d.last > 0 || snapIndex > 0):
		why = "the last run did not sync its writes, and did not close its files"
	case db.MaxVersion() > max(d.last, snapIndex) && !restoredAhead(db, max(d.last, snapIndex)):
		newest := db.MaxVersion()
		why = fmt.Sprintf("it has entries up to %d, but the log and the snapshots only up to %d",
			newest, max(d.last, snapIndex))
		if d.last == 0 && snapIndex == 0 && d.term == 0 {
			_ = db.Close()
			return nil, false, fmt.Errorf("%w: the engine has data up to index %d, "+
				"but the raft log and the snapshots are gone: "+
				"put %s back, or %s", datadir.ErrDamaged, newest, d.log.Dir, datadir.RecoverySteps(d.DataDir))
		}
		if d.SyncWrites {
			// The log had these entries on disk before the engine did: they were acknowledged,
			// and the engine may have the only copy.
			_ = db.Close()
			return nil, false, fmt.Errorf("%w: the engine is ahead of the raft log: %s: put %s back, or %s",
				datadir.ErrDamaged, why, d.log.Dir, datadir.RecoverySteps(d.DataDir))
		}
	default:
		return db, false, nil
	}
	db, err = d.reset(db, why, snapIndex)
	return db, true, err
}

func (d *decision) noteMissingEngine() error {
	if d.DataDir == "" {
		return nil
	}
	if exists, err := store.Exists(d.DataDir); exists || err != nil {
		return err
	}
	return d.noteLostEngine()
}

// noteLostEngine records that nothing shows whether the log has lost entries after the checkpoint.
// Call it before a new engine hides the loss. A node without a term has acknowledged nothing, and
// the operator of one that did not sync has accepted the risk.
func (d *decision) noteLostEngine() error {
	if d.term == 0 || d.unsynced {
		return nil
	}
	if err := d.id.SetLostEngine(); err != nil {
		return fmt.Errorf("recording the loss of the engine: %w", err)
	}
	return nil
}

// reset closes db, which may be nil, and opens an empty engine in its place.
func (d *decision) reset(db *mvcc.DB, why string, snapIndex uint64) (*mvcc.DB, error) {
	d.Logger.Warn("the engine is rebuilt from the newest snapshot and the log", "reason", why, "snapshot", snapIndex)
	if db != nil {
		if err := db.Close(); err != nil {
			return nil, fmt.Errorf("closing engine: %w", err)
		}
	}
	failpoint.Hit("engine.before-reset")
	if err := store.Reset(d.DataDir); err != nil {
		return nil, fmt.Errorf("making a new engine: %w", err)
	}
	failpoint.Hit("engine.after-reset")
	return OpenEngine(d.Options, d.keys)
}

// ExplainDamage adds the operator's remedy for a damaged engine.
func ExplainDamage(err error) error {
	return fmt.Errorf("%w: %w: start the node again: it rebuilds its engine from its newest snapshot and the log",
		datadir.ErrDamaged, err)
}

// restoredAhead reports whether an engine is ahead of the log, which ends at last, only
// because of a restore that is in the log.
func restoredAhead(db *mvcc.DB, last uint64) bool {
	restored := lastReset(db)
	return restored != nil && restored.Index >= db.MaxVersion() && restored.Entry > 0 && restored.Entry <= last
}

// lastReset returns the engine's record of its last restore, or nil if it cannot be read.
func lastReset(db *mvcc.DB) *record.Reset {
	view, err := db.View()
	if err != nil {
		return nil
	}
	defer view.Close()
	restored, err := view.LastReset()
	if err != nil {
		return nil
	}
	return restored
}
