// Package startup opens the files of a node and decides from where Raft continues. The log and the
// snapshots are authoritative, the engine is a cache of them. See raftstore/DESIGN.md.
package startup

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/disk/filesys"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
)

// Options say where a node's files are and how they are opened. raftstore.Config documents them.
type Options struct {
	DataDir             string // "" = in memory
	NodeID              string
	SyncWrites          bool
	SegmentSize         int // 0 = by the size of the disk
	SnapshotRetention   int
	Badger              store.BadgerOptions
	History             mvcc.History
	MaintenanceInterval time.Duration
	Encryption          *encryption.Keys
	Registerer          prometheus.Registerer
	Logger              hclog.Logger
	Fatal               func(error)
	// DiskFull, if not nil, returns why the disk has no space for more snapshot data.
	DiskFull func() error
}

// Files are the open files of a node. Its data directory is locked.
type Files struct {
	ID        *datadir.Identity
	Log       *raftlog.Log
	Snapshots *snapstore.Store
	DB        *mvcc.DB
	// Keys encrypt the files that hold a whole state; nil for none.
	Keys *encryption.FileKeys

	dir  string
	lock io.Closer
	// opened is set when Open has succeeded, and so has repaired the effects of a power cut.
	opened bool
}

// Open opens a node's files. forRecovery also opens a node on which Recover was interrupted, and
// one whose log ends before its checkpoint.
// Errors: ErrLocked, ErrDamaged, ErrBadConfig, ErrWrongOwner.
func Open(o Options, forRecovery bool) (f *Files, from Origin, err error) {
	f = &Files{dir: o.DataDir}
	defer func() {
		if err != nil {
			_ = f.Close() // err is the more useful error
			f = nil
		}
	}()
	if err := f.lockDir(o.NodeID); err != nil {
		return f, from, err
	}
	keys, err := openKeys(o)
	if err != nil {
		return f, from, err
	}
	if keys != nil {
		f.Keys = keys.Files()
	}
	// datadir.CheckFormat cannot find this, because it has no keys.
	if f.dir != "" && history.IsEarly(filepath.Join(f.dir, store.EngineDir), keys.EngineKey()) {
		return f, from, datadir.TooEarly(f.dir)
	}
	unsynced := f.dir != "" && datadir.Unsynced(f.dir)
	if unsynced {
		if err := dropTornTail(o); err != nil {
			return f, from, err
		}
	}
	f.Log, err = OpenLog(o, keys)
	if err != nil {
		return f, from, err
	}
	f.Snapshots, err = openSnapshots(o, keys)
	if err != nil {
		return f, from, err
	}
	ended, err := f.EndRecovery()
	if err != nil {
		return f, from, err
	}
	if !ended && !forRecovery {
		return f, from, errRecovering(f.dir)
	}
	if err := f.Log.Stable.ForgetHalfBootstrap(f.Log, f.Snapshots); err != nil {
		return f, from, err
	}
	d := decision{
		Options:     o,
		id:          f.ID,
		keys:        keys,
		log:         f.Log,
		term:        f.Log.Stable.Term(),
		snapshots:   f.Snapshots,
		unsynced:    unsynced,
		forRecovery: forRecovery,
	}
	from, err = d.run()
	f.DB = d.db
	if err != nil {
		return f, from, err
	}
	if err := f.ID.ConfirmClusterID(from.clusterID); err != nil || f.dir == "" {
		return f, from, err
	}
	if err := datadir.SetUnsynced(f.dir, !o.SyncWrites); err != nil {
		return f, from, err
	}
	f.opened = true
	// This is last, so that a restore can be repeated after a start with another node id or key.
	return f, from, datadir.MarkUsed(f.dir)
}

// Check returns the error with which Open would refuse the node id or the master keys. It only
// reads, so the node may be running.
func Check(o Options) error {
	if o.DataDir == "" {
		return nil
	}
	if err := datadir.CheckNodeID(o.DataDir, o.NodeID); err != nil {
		return err
	}
	fresh, err := isFresh(o.DataDir)
	if err != nil {
		return err
	}
	if err := encryption.CheckDirectory(o.DataDir, o.Encryption, fresh); err != nil {
		return fmt.Errorf("encryption at rest: %w", err)
	}
	return nil
}

// dropTornTail repairs a log whose entries after the checkpoint were not synced.
func dropTornTail(o Options) error {
	var synced uint64
	if cp, _ := ReadCheckpoint(o.DataDir); cp != nil { // decision.checkpoint reports an error
		synced = cp.Index
	}
	return raftlog.DropTornTail(o.DataDir, synced, o.Logger)
}

// Close makes the log durable, closes the files and frees the data directory.
func (f *Files) Close() error {
	var errs []error
	if f.DB != nil {
		errs = append(errs, f.DB.Close())
	}
	if f.Log != nil {
		errs = append(errs, f.Log.Close())
	}
	err := errors.Join(errs...)
	if f.lock == nil {
		return err
	}
	if err == nil && f.opened {
		err = datadir.SetUnsynced(f.dir, false)
	}
	return errors.Join(err, f.lock.Close())
}

// lockDir locks the data directory for this process and loads the node's identity.
func (f *Files) lockDir(nodeID string) (err error) {
	if f.dir != "" {
		embedded := nodeID == datadir.EmbeddedID
		if err := datadir.CheckOwner(f.dir, embedded); err != nil {
			return err
		}
		if err := datadir.Make(f.dir); err != nil {
			return err
		}
		f.lock, err = datadir.Lock(f.dir)
		if err != nil {
			return err
		}
		if err := datadir.Complete(f.dir); err != nil {
			return err
		}
		if !embedded { // a program may keep its own *.tmp files beside those of its engine
			if err := datadir.Sweep(f.dir); err != nil {
				return err
			}
		}
	}
	f.ID, err = datadir.Load(f.dir, nodeID)
	return err
}

// openKeys opens the keys of the data directory, before anything in it is read.
func openKeys(o Options) (*encryption.Directory, error) {
	if o.DataDir == "" {
		return nil, nil
	}
	fresh, err := isFresh(o.DataDir)
	if err != nil {
		return nil, err
	}
	keys, replaced, err := encryption.OpenDirectory(o.DataDir, o.Encryption, fresh)
	if err != nil {
		return nil, fmt.Errorf("encryption at rest: %w", err)
	}
	if replaced != "" {
		failpoint.Hit("keys.after-replace")
		o.Logger.Info("the master key was replaced, but not the data key; "+
			"the old master key can leave this node's key file unless backups need it",
			"old", replaced, "new", o.Encryption.ID())
	}
	return keys, nil
}

// isFresh reports whether dir has neither log nor snapshots nor engine yet.
func isFresh(dir string) (bool, error) {
	for _, name := range []string{datadir.LogName, datadir.SnapshotName, store.EngineDir} {
		switch _, err := os.Lstat(filepath.Join(dir, name)); {
		case err == nil:
			return false, nil
		case !errors.Is(err, os.ErrNotExist):
			return false, fmt.Errorf("looking for data in %s: %w", dir, err)
		}
	}
	return true, nil
}

const (
	// DefaultSegmentSize is the size of a file of the log, unless the disk is small.
	DefaultSegmentSize = 32 << 20
	// MinSegmentSize is the minimum size of a file of the log.
	MinSegmentSize = 1 << 20
)

// OpenLog opens the log alone. The data directory must be locked.
func OpenLog(o Options, keys *encryption.Directory) (*raftlog.Log, error) {
	return raftlog.Open(raftlog.Options{
		DataDir: o.DataDir, SyncWrites: o.SyncWrites, SegmentSize: o.segmentSize(), Keys: keys,
		FirstEntry: command.Empty(), Logger: o.Logger, Fatal: o.Fatal,
	})
}

// segmentSize fits the log's files to the disk, so that one preallocated file
// is not a large part of a small one.
func (o Options) segmentSize() int {
	if o.SegmentSize != 0 || o.DataDir == "" {
		return o.SegmentSize
	}
	size := DefaultSegmentSize
	if total, _, _, err := filesys.Space(o.DataDir); err == nil && total > 0 {
		size = min(size, int(total/16))
	}
	return max(size, 4*MinSegmentSize)
}

// OpenEngine opens the engine alone. The data directory must be locked.
func OpenEngine(o Options, keys *encryption.Directory) (*mvcc.DB, error) {
	return mvcc.Open(mvcc.Options{
		Dir:                 o.DataDir,
		InMemory:            o.DataDir == "",
		EncryptionKey:       keys.EngineKey(),
		Badger:              o.Badger,
		History:             o.History,
		MaintenanceInterval: o.MaintenanceInterval,
		Registerer:          o.Registerer,
		VerifyInBackground:  true,
		// The node must stop, because data may be missing. The engine is marked corrupt already.
		Damaged: func(err error) { o.Fatal(ExplainDamage(err)) },
	}, o.Logger.Named("engine"))
}

func openSnapshots(o Options, keys *encryption.Directory) (*snapstore.Store, error) {
	return snapstore.Open(snapstore.Options{
		DataDir:  o.DataDir,
		Retain:   o.SnapshotRetention,
		Keys:     keys,
		DiskFull: o.DiskFull,
		Logger:   o.Logger,
	})
}
