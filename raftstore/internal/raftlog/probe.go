package raftlog

import (
	"context"
	"errors"
	"os"
	"time"
)

// Writing returns for how long the log has been storing a batch of entries, a term or a vote. It
// returns 0 if no write is in progress.
func (s *Log) Writing() time.Duration {
	appending, _ := s.Appending.Since()
	voting, _ := s.Stable.Storing.Since()
	return max(appending, voting)
}

// LastSync returns how long the last sync took, of entries, a term, a vote or a probe.
func (s *Log) LastSync() time.Duration { return time.Duration(s.Flush.lastSync.Load()) }

// Probe tests the disk: it returns nil if it can write and sync a small file before ctx ends. One
// probe runs at a time, so a disk that hangs blocks only one goroutine. The log must be on disk.
func (s *Log) Probe(ctx context.Context) error {
	select {
	case s.probing <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	result := make(chan error, 1)
	go func() {
		result <- s.syncTempFile()
		<-s.probing
	}()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *Log) syncTempFile() error {
	f, err := os.CreateTemp(s.Dir, "probe-*.tmp") // statefile.Sweep removes it after a crash
	if err != nil {
		return err
	}
	err = s.writeDurably(f, []byte{0})
	return errors.Join(err, f.Close(), os.Remove(f.Name()))
}

// awaitProbe returns when the probe in progress, if any, has ended.
func (s *Log) awaitProbe() {
	s.probing <- struct{}{}
	<-s.probing
}
