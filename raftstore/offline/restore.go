package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// Restore makes cfg.DataDir the data directory of a node that is a new cluster of its own, with the
// data, tokens and policies of src. It returns the new cluster's id; the directory is durable then.
// Others join it as they join any cluster. The log of changes shows the restore with statedName as
// its unverified author.
//
// The directory may be absent or empty, hold an earlier Restore on which no node has started, or
// belong to a node that was never in a cluster. After an error or a crash while it is written, no
// node starts on it until Restore is repeated. Errors: raftstore.ErrBadConfig if it has other
// files, raftstore.ErrLocked if a node or another Restore uses it, raftstore.ErrDiskFull if the
// disk has too little space for the node to start and keep cfg.MinFreeSpace free.
func Restore(
	ctx context.Context, cfg raftstore.Config, src snapshot.Source, statedName string,
) (clusterID string, err error) {
	if cfg.NodeID != "" && !datadir.ValidNodeID(cfg.NodeID) {
		return "", fmt.Errorf("%w: the node id %q must be 1 to 128 of A-Z a-z 0-9 . _ -",
			raftstore.ErrBadConfig, cfg.NodeID)
	}
	if err := datadir.CheckFutureUser(cfg.DataDir); err != nil {
		return "", err
	}
	if err := markIfNeverJoined(cfg); err != nil {
		return "", err
	}
	lock, err := datadir.Restoring.Begin(cfg.DataDir)
	if err != nil {
		return "", err
	}
	defer lock.Close()
	failpoint.Hit("offline.after-marker")
	clusterID, err = makeDataDir(ctx, cfg, statecheck.Backup(src), statedName)
	if err != nil {
		return "", fmt.Errorf("writing %s, on which no node starts until a restore succeeds: %w", cfg.DataDir, err)
	}
	if err := datadir.MarkUnused(cfg.DataDir); err != nil {
		return "", err
	}
	failpoint.Hit("offline.before-finish")
	err = datadir.Restoring.Finish(cfg.DataDir)
	failpoint.Hit("offline.after-finish")
	return clusterID, err
}

// markIfNeverJoined marks the directory as unused if its node has only waited for a cluster. A
// missing cluster id does not prove that, because a member may have lost the file.
func markIfNeverJoined(cfg raftstore.Config) error {
	dir := cfg.DataDir
	candidate := datadir.IsNode(dir) == nil && datadir.Complete(dir) == nil && datadir.ClusterIDOf(dir) == ""
	if !candidate {
		return nil
	}
	cfg.NodeID = ""        // any id
	cfg.History.Off = true // as in Recover
	files, origin, err := startup.Open(cfg.Files(), false)
	if err != nil {
		return fmt.Errorf("checking whether %s has data: %w", dir, err)
	}
	defer files.Close()
	last, err := files.Log.LastIndex()
	if err != nil || last > 0 || origin.Base != nil || files.Log.Stable.Term() > 0 {
		return err
	}
	return datadir.MarkUnused(dir)
}

// makeDataDir writes a node's identity, a snapshot with it as the only voter, a log with the
// snapshot's term, and an engine with the snapshot's state.
func makeDataDir(
	ctx context.Context, cfg raftstore.Config, src snapshot.Source, statedName string,
) (clusterID string, err error) {
	var keys *encryption.Directory
	keys, _, err = encryption.OpenDirectory(cfg.DataDir, cfg.Encryption, true)
	if err != nil {
		return "", err
	}
	id, err := datadir.Load(cfg.DataDir, cfg.NodeID)
	if err != nil {
		return "", err
	}
	clusterID = datadir.NewID()
	if err := errors.Join(id.SetClusterID(clusterID), id.SetFormat(logformat.Newest)); err != nil {
		return "", err
	}
	failpoint.Hit("offline.after-identity")
	index, err := snapshot.NextIndex(src.Header(), time.Now(), cfg.Files().Logger.Warn)
	if err != nil {
		return "", err
	}
	state, err := newClusterState(src, clusterID, index)
	if err != nil {
		return "", err
	}
	state = mvcc.WithLogEvent(state, newEvent(record.LogEvent_RESTORE, index, statedName))
	conf := raft.Configuration{
		Servers: []raft.Server{
			{Suffrage: raft.Voter, ID: raft.ServerID(id.NodeID()), Address: raft.ServerAddress(cfg.Address())},
		},
	}
	meta := &raft.SnapshotMeta{
		Version:            raft.SnapshotVersionMax,
		Index:              index,
		Term:               1,
		Configuration:      conf,
		ConfigurationIndex: index,
	}
	err = startup.Create(cfg.Files(), keys, meta, func(w io.Writer) error {
		return writeState(ctx, cfg, keys, startup.UntilDone(ctx, w), mvcc.Continued(state, index))
	})
	if err != nil {
		return "", err
	}
	return clusterID, filesys.Sync(cfg.DataDir)
}

// writeState writes a state to w as a snapshot, and to the engine, in one pass. It returns
// raftstore.ErrDiskFull unless a node can then start and accept writes.
func writeState(
	ctx context.Context, cfg raftstore.Config, keys *encryption.Directory, w io.Writer, state snapshot.Source,
) error {
	file, err := snapshot.NewWriter(w, state.Header())
	if err != nil {
		return err
	}
	written := snapshot.Filter(state, func(r snapshot.Record) (bool, error) { return true, file.Write(r) })
	space := datadir.SpaceAbove(cfg.DataDir, cfg.MinFreeSpace+cfg.Badger.LogSpace())
	engineErr := buildEngine(ctx, cfg, keys, store.Within(written, space))
	if engineErr != nil && !store.IsNoSpace(engineErr) {
		return engineErr
	}
	if err := snapshot.Drain(written); err != nil { // the error for a lack of space has the whole size
		return errors.Join(engineErr, err)
	}
	footer, err := file.Close()
	if err != nil {
		return err
	}
	engine := cfg.Badger.LogSpace()
	if engineErr != nil { // the snapshot is compressed, so the engine can be many times larger
		engine += store.ReplaceBytes(footer.Records, footer.Bytes)
	}
	if free, ok := datadir.HasSpace(cfg.DataDir, engine, cfg.MinFreeSpace); !ok {
		need := engine + cfg.MinFreeSpace
		return fmt.Errorf("%w: %d MiB are free, but the node needs %d MiB to start (%d for its engine, "+
			"and %d for persistence.min_free_space): free some space or use a larger disk, and repeat the restore",
			raftstore.ErrDiskFull, free>>20, need>>20, engine>>20, cfg.MinFreeSpace>>20)
	}
	return engineErr
}

// buildEngine gives the new data directory an engine with a state.
func buildEngine(ctx context.Context, cfg raftstore.Config, keys *encryption.Directory, state snapshot.Source) error {
	db, err := startup.OpenEngine(cfg.Files(), keys)
	if err != nil {
		return err
	}
	draft, err := db.Store().NewDraft(ctx, state)
	if err == nil {
		err = db.SwitchTo(ctx, draft, state.Header())
	}
	return errors.Join(err, db.Close())
}

// newClusterState is the state of src in a cluster of its own.
func newClusterState(src snapshot.Source, clusterID string, index uint64) (snapshot.Source, error) {
	b, err := keys.EncodeRecord(&record.Cluster{Id: clusterID, CreateIndex: index})
	if err != nil {
		return nil, err
	}
	// Its only member reads every format that this version does, the backup's among them.
	f, err := keys.EncodeRecord(&record.Format{Format: logformat.Newest})
	if err != nil {
		return nil, err
	}
	h := src.Header()
	h.ClusterID = clusterID
	h.Index = index
	h.Format = logformat.Newest
	own := []snapshot.Record{
		{Key: keys.ClusterKey(), Version: index, Value: b},
		{Key: keys.FormatKey(), Version: index, Value: f},
	}
	return mvcc.NewRestored(src, h, own, false), nil
}
