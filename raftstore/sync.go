package raftstore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/raftstore/internal/startup"
)

// Synced is the result of a Sync.
type Synced struct {
	Dir string
	// Index is that of the newest entry in the directory. A start continues far above it.
	Index          uint64
	Keys, Services uint64
	Took           time.Duration
}

// syncer writes the state of a node in memory to a data directory.
type syncer struct {
	*node

	mu      sync.Mutex // one Sync at a time; guards the fields below
	dir     string     // the directory that Sync has written; "" before the first
	dirLock io.Closer
	index   uint64 // where dir continues
}

// Sync writes the state of a node in memory to the data directory dir, from which a node on disk
// can start. Shutdown writes it again, so that a clean restart loses nothing; after any other end
// the directory has the state of the last Sync. dir must be absent or empty, or hold an earlier
// Sync of this node or a Sync that failed. Errors: ErrBadConfig, ErrLocked, ErrDiskFull, and those
// of the disk; the node keeps running after each.
func (s *syncer) Sync(ctx context.Context, dir string) (out Synced, err error) {
	if !s.cfg.InMemory {
		return out, fmt.Errorf("%w: this node is not in memory: its data is on disk already", ErrBadConfig)
	}
	if err := s.usable(); err != nil {
		return out, err
	}
	if s.ClusterID() == "" {
		return out, ErrNotReady
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir != "" && s.dir != dir {
		return out, fmt.Errorf("%w: it is synced to %s already", ErrBadConfig, s.dir)
	}
	if s.dir == "" {
		s.dirLock, err = datadir.Syncing.Begin(dir)
		if err != nil {
			return out, fmt.Errorf("syncing to %s: %w", dir, err)
		}
		failpoint.Hit("sync.after-marker")
	}
	out, err = s.writeCopy(ctx, dir)
	if err == nil {
		s.dir = dir
	} else if s.dir == "" {
		err = errors.Join(err, s.dirLock.Close())
	}
	return out, err
}

// syncAtStop is the Sync of a clean stop.
func (s *syncer) syncAtStop() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.dir == "" {
		return nil
	}
	_, err := s.writeCopy(context.Background(), s.dir)
	if err != nil {
		err = fmt.Errorf("%w: the directory has the state of the last sync, and later writes are lost", err)
	}
	return errors.Join(err, s.dirLock.Close())
}

// writeCopy writes the state to a locked directory. If it fails, a state that was written
// there before is still complete.
func (s *syncer) writeCopy(ctx context.Context, dir string) (out Synced, err error) {
	begin := time.Now()
	defer func() {
		if err != nil {
			err = fmt.Errorf("syncing to %s: %w", dir, err)
		}
	}()
	if err := s.snapshot(ctx); err != nil {
		return out, err
	}
	list, err := s.snaps.List()
	if err != nil || len(list) == 0 {
		return out, errors.Join(ErrNotReady, err)
	}
	header, err := s.snaps.Verify(list[0])
	if err != nil {
		return out, err
	}
	meta, state, err := s.snaps.Open(list[0].ID)
	if err != nil {
		return out, err
	}
	defer state.Close() // only read
	keys, _, err := encryption.OpenDirectory(dir, s.cfg.Encryption, true)
	if err != nil {
		return out, err
	}
	checkSpace := func() error { return disk.BackupCheck(dir, s.cfg.MinFreeSpace)(dir) }
	files := s.cfg.Files()
	files.DataDir = dir
	// A crash loses the writes after this sync, so the directory continues above their indexes.
	continued := *meta
	continued.Index, err = snapshot.NextIndex(snapshot.Header{Index: max(meta.Index, s.index)}, time.Now(), s.log.Warn)
	if err != nil {
		return out, err
	}
	s.index = continued.Index
	err = startup.Create(files, keys, &continued, func(w io.Writer) error {
		records, err := snapshot.NewReader(state)
		if err != nil {
			return err
		}
		_, err = snapshot.Copy(startup.UntilDone(ctx, backup.WithSpaceCheck(w, checkSpace)),
			mvcc.Continued(records, continued.Index))
		return err
	})
	if err != nil {
		return out, err
	}
	failpoint.Hit("sync.after-snapshot")
	if err := s.id.CopyTo(dir); err != nil {
		return out, err
	}
	failpoint.Hit("sync.after-identity")
	if err := datadir.Syncing.Finish(dir); err != nil {
		return out, err
	}
	failpoint.Hit("sync.after-done")
	out = Synced{Dir: dir, Index: meta.Index, Keys: header.Keys, Services: header.Services, Took: time.Since(begin)}
	s.log.Info("synced to a data directory",
		"dir", dir, "index", out.Index, "keys", out.Keys, "took", out.Took.Round(time.Millisecond))
	return out, nil
}
