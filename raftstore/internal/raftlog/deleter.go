package raftlog

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"

	"github.com/neogan74/konsul/internal/disk/filesys"
)

// deleter deletes the files of segments. raft-wal deletes them during a truncation, while appends
// wait. That takes seconds for a log of gigabytes, so the disk would seem to hang. The deleter can
// postpone this work until appends continue. If the process ends before that, raft-wal deletes the
// files at the next start.
type deleter struct {
	// deleteNow deletes a file at once.
	deleteNow func(path string) error

	mu         sync.Mutex
	postponing bool
	postponed  []string
}

// delete deletes a file, unless it is called during postpone.
func (d *deleter) delete(path string) error {
	d.mu.Lock()
	if d.postponing {
		defer d.mu.Unlock()
		d.postponed = append(d.postponed, path)
		return nil
	}
	d.mu.Unlock()
	return d.deleteNow(path)
}

// postpone calls truncate, and returns the files that the caller must pass to deleteNow. Calls must
// not overlap.
func (d *deleter) postpone(truncate func() error) (paths []string, err error) {
	d.mu.Lock()
	d.postponing = true
	d.mu.Unlock()
	err = truncate()
	d.mu.Lock()
	defer d.mu.Unlock()
	paths, d.postponed, d.postponing = d.postponed, nil, false
	return paths, err
}

// deleteSegment accepts a missing file, because a log that was opened again has deleted the
// postponed ones itself.
func (s *Log) deleteSegment(path string) error {
	if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	if !s.syncWrites {
		return nil
	}
	return filesys.Sync(filepath.Dir(path))
}
