package offline

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/encryption"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/filesys"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// restoringSuffix is appended to the name of an unfinished data directory.
const restoringSuffix = ".restoring"

// Restore makes cfg.DataDir, which must be absent or empty, the data directory of a
// node that is a new cluster of its own with the data of src. It returns the new cluster's id.
// Others join it as they join any cluster.
//
// The directory is built as DataDir.restoring, and renamed when it is complete and durable:
// after a crash it exists or it does not, and the next call removes the leftovers. raftstore.ErrLocked:
// another call is in progress.
func Restore(ctx context.Context, cfg raftstore.Config, src snapshot.Source) (clusterID string, err error) {
	if cfg.NodeID != "" && !datadir.ValidNodeID(cfg.NodeID) {
		return "", fmt.Errorf("%w: the node id %q must be 1 to 128 of A-Z a-z 0-9 . _ -", raftstore.ErrBadConfig, cfg.NodeID)
	}
	final := filepath.Clean(cfg.DataDir)
	if err := emptyDir(final); err != nil {
		return "", err
	}
	cfg.DataDir = final + restoringSuffix
	lock, err := lockRestoring(cfg.DataDir)
	if err != nil {
		return "", err
	}
	given, _ := filepath.Glob(cfg.DataDir + ".*") // left by a giveUp that was interrupted
	for _, dir := range given {
		_ = os.RemoveAll(dir) // else the next call does
	}
	named := false
	defer func() {
		if err != nil && !named {
			err = errors.Join(err, giveUp(cfg.DataDir))
		}
		_ = lock.Close() // nothing depends on it any more
	}()
	if err := emptyDir(final); err != nil { // another restore may have finished first
		return "", err
	}
	if err := datadir.Clear(cfg.DataDir); err != nil {
		return "", fmt.Errorf("removing what an earlier restore left: %w", err)
	}
	if clusterID, err = makeDataDir(ctx, cfg, statecheck.Backup(src)); err != nil {
		return "", fmt.Errorf("making a data directory of the backup: %w", err)
	}
	failpoint.Hit("offline.before-rename")
	// A rename replaces an empty directory.
	if err := os.Rename(cfg.DataDir, final); err != nil {
		return "", fmt.Errorf("making a data directory of the backup: %w", err)
	}
	named = true
	failpoint.Hit("offline.after-rename")
	return clusterID, filesys.Sync(filepath.Dir(final))
}

// lockRestoring creates dir, if it does not exist, and takes the lock of a data directory in
// it. The lock stays valid when dir is renamed.
func lockRestoring(dir string) (*os.File, error) {
	taken := fmt.Errorf("%w: another restore is filling %s", raftstore.ErrLocked, dir)
	for range 100 {
		if info, err := os.Lstat(dir); err == nil && !info.IsDir() {
			return nil, fmt.Errorf("%w: %s is in the way: it is not a directory", raftstore.ErrBadConfig, dir)
		}
		if err := os.MkdirAll(dir, 0o700); err != nil {
			return nil, fmt.Errorf("making a directory for the restore: %w", err)
		}
		l, err := datadir.Lock(dir)
		if errors.Is(err, fs.ErrNotExist) {
			continue // it was just renamed
		}
		if errors.Is(err, raftstore.ErrLocked) {
			return nil, taken
		}
		if err != nil {
			return nil, err
		}
		// The last holder may have renamed it between the opening and the lock.
		if datadir.IsLock(l, dir) {
			return l, nil
		}
		if err := l.Close(); err != nil {
			return nil, err
		}
	}
	return nil, taken
}

// giveUp removes a directory that lockRestoring has locked. It renames it before the lock file
// goes: another process may be about to take that lock.
func giveUp(dir string) error {
	err := datadir.Clear(dir)
	gone := dir + "." + datadir.NewID()
	if err := errors.Join(err, os.Rename(dir, gone)); err != nil {
		return err
	}
	return os.RemoveAll(gone)
}

func emptyDir(dir string) error {
	if err := datadir.CheckFormat(dir); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return fmt.Errorf("looking at the data directory: %w", err)
	case len(entries) > 0:
		return fmt.Errorf("%w: %s is not empty (%s is there): a backup is restored offline into an empty directory only. "+
			"Name another one, or restore into the running cluster, without --data-dir", raftstore.ErrBadConfig, dir, entries[0].Name())
	}
	return nil
}

// makeDataDir writes a node's identity, a snapshot with it as the only voter, and a log with
// the snapshot's term. The first start builds the engine from the snapshot.
func makeDataDir(ctx context.Context, cfg raftstore.Config, src snapshot.Source) (clusterID string, err error) {
	if err := datadir.Make(cfg.DataDir); err != nil {
		return "", err
	}
	var keys *encryption.Directory
	if keys, _, err = encryption.OpenDirectory(cfg.DataDir, cfg.Encryption, true); err != nil {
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
	h := src.Header()
	index := h.Index + 1 // above all that is in it
	state, err := newClusterState(src, clusterID, index)
	if err != nil {
		return "", err
	}
	conf := raft.Configuration{Servers: []raft.Server{{Suffrage: raft.Voter, ID: raft.ServerID(id.NodeID()), Address: raft.ServerAddress(cfg.Address())}}}
	meta := &raft.SnapshotMeta{Version: raft.SnapshotVersionMax, Index: index, Term: 1, Configuration: conf, ConfigurationIndex: index}
	err = startup.Create(cfg.Files(), keys, meta, func(w io.Writer) error {
		_, err := snapshot.Copy(startup.UntilDone(ctx, w), state)
		return err
	})
	return clusterID, errors.Join(err, filesys.Sync(cfg.DataDir))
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
	h.ClusterID, h.Index, h.Format = clusterID, index, logformat.Newest
	own := []snapshot.Record{{Key: keys.ClusterKey(), Version: index, Value: b}, {Key: keys.FormatKey(), Version: index, Value: f}}
	return mvcc.NewRestored(src, h, own, false, 0), nil
}
