package raftstore

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/raftstore/internal/clustertime"
	"github.com/neogan74/konsul/raftstore/internal/divergence"
)

// loop is a goroutine that starts with a Store. Shutdown waits for its end.
type loop struct {
	name string
	run  func()
}

// loops are the goroutines of a Store. They end at the latest when its context stopping does.
func (s *Store) loops(ticks *clustertime.Ticker) []loop {
	return []loop{
		{"leadership", s.leadership.watch},
		{"removal", s.removal.watch},
		{"calls of absent members", s.callAbsent},
		{"proposal queue", s.queue.run},
		{"commit index", func() { s.commits.Run(s.stopping) }},
		{"commit notices", s.sendCommits},
		{"staleness", func() { s.every(leadershipPoll, s.staleness.NoteLeading) }},
		{"first catch-up", s.becomeReadable},
		{"logs of the voters", s.shortLog.watch},
		{"ticker", ticks.Run},
		{"checkpoints", func() { s.every(checkpointPoll, s.machine.checkpoints.check) }},
		{"snapshots", func() { s.schedule.Run(s.stopping, s.raft) }},
		{"repair", s.repair.run},
		{"snapshot check", s.repair.scrub},
		{"log conflicts", func() { s.every(leadershipPoll, func() { s.logMatch.Resolve(s.IsLeader()) }) }},
		{"comparison", func() { s.every(divergence.StepInterval, func() { s.comparison.Step(s.closing) }) }},
		{"restores", func() { s.restorer.Run(s.stopping) }},
		{"replaced states", func() { s.every(historyPoll, func() { s.keeper.Step(s.closing) }) }},
		{"free space", func() { s.every(disk.CheckInterval, s.disk.Check) }},
		{"space for snapshots", s.watchSnapshotSpace},
		{"disks of the voters", s.guard.watch},
		{"compaction on a full disk", s.reclaimSpace},
		{"compaction in small steps", func() { s.every(reclaimEvery, s.compactAhead) }},
		{"gaps of the history", func() { s.every(historyPoll, s.fillHistory) }},
		{"report on the history", s.reportHistory},
		{"dropped history", func() { s.every(historyPoll, s.purgeInBackground) }},
		{"first token", s.prepareACL},
		{"expiry of tokens", func() { s.every(tokenPoll, s.limitTokens) }},
		{"progress", func() { s.every(leadershipPoll, s.progress.check) }},
		{"election timer", s.timer.run},
	}
}

// running counts the loops that have not ended.
type running struct {
	mu    sync.Mutex
	names map[string]struct{}
	ended sync.WaitGroup
}

func (r *running) start(loops []loop) {
	r.names = map[string]struct{}{}
	for _, l := range loops {
		r.names[l.name] = struct{}{}
	}
	for _, l := range loops {
		r.ended.Go(func() {
			l.run()
			r.mu.Lock()
			defer r.mu.Unlock()
			delete(r.names, l.name)
		})
	}
}

// wait returns when all loops have ended, or an error that names the loops that still run after
// limit.
func (r *running) wait(limit time.Duration) error {
	done := make(chan struct{})
	go func() {
		r.ended.Wait()
		close(done)
	}()
	select {
	case <-done:
		return nil
	case <-time.After(limit):
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	return fmt.Errorf("stopping the node: still running after %s: %s",
		limit, strings.Join(slices.Sorted(maps.Keys(r.names)), ", "))
}

// raftStopTimeout bounds the wait for raft's goroutines: one that hangs on a broken disk must
// not keep the process running.
const raftStopTimeout = 10 * time.Second

// Shutdown stops the node: it refuses new work, transfers leadership, and closes the transport,
// raft, the state machine and the files, in that order. It returns when everything has stopped, or
// with an error that names the parts that did not. The data directory is then free. Later calls
// wait for the first and return its result. ctx bounds only the graceful part.
func (s *Store) Shutdown(ctx context.Context) error {
	s.closeOnce.Do(func() { s.shutErr = s.shutdown(ctx) })
	return s.shutErr
}

// Close is Shutdown with a default bound.
func (s *Store) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), s.cfg.RequestTimeout)
	defer cancel()
	return s.Shutdown(ctx)
}

func (s *Store) shutdown(ctx context.Context) error {
	s.startClosing() // 1. new requests are refused; requests in progress continue
	s.handOver(ctx)  // 2. so that the others need not wait for an election
	s.drain(ctx)     // 3. raft drops queued futures when it stops
	errs := []error{s.syncAtStop()}
	s.fsm.StopSnapshots()      // 4. raft would wait for a snapshot that is being written
	s.db.Store().StopWaiting() // and for an entry that needs disk space
	// 5. Raft panics if it stops during a fast-forward. Closing the transport ends the leadership,
	// and with it the fast-forward.
	errs = append(errs, s.disconnect())
	errs = append(errs, s.restorer.Stop(raftStopTimeout+2*s.cfg.Heartbeat))
	errs = append(errs, s.stopRaft())
	s.startStopping()
	errs = append(errs, s.running.wait(raftStopTimeout))
	if !s.cfg.InMemory && errors.Join(errs...) == nil {
		// So that the next start has nothing to apply again.
		if err := s.machine.checkpoints.take(); err != nil {
			s.log.Warn("no checkpoint was taken; the next start takes longer", "error", err)
		}
	}
	s.fsm.Close()
	return errors.Join(append(errs, s.files.Close())...)
}

// drain waits for proposals and read rounds in progress. They end when they are
// applied, or when leadership is lost because no majority responds. It also waits until the
// followers forward no more commands: one that does not know the next leader yet must get a
// refusal, because a closed connection means an unknown outcome.
func (s *Store) drain(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 4*s.cfg.Heartbeat)
	defer cancel()
	for s.queue.slots.inUse() > 0 || s.responding.Load() > 0 || s.indexes.Busy() || s.getsCommands() {
		if sleep.For(ctx, 5*time.Millisecond) != nil {
			return
		}
	}
}

// getsCommands reports whether followers still forward commands to this former leader. It is false
// while this node leads, because its heartbeats during the wait would delay the election.
func (s *Store) getsCommands() bool {
	since, ever := s.forwarded.Since()
	return ever && s.raft.State() != raft.Leader && since < s.cfg.Heartbeat/4
}

func (s *Store) disconnect() error {
	s.client.Close()
	if s.trans == nil {
		return nil
	}
	return s.trans.Close()
}

func (s *Store) stopRaft() error {
	done := make(chan error, 1)
	go func() { done <- s.raft.Shutdown().Error() }()
	select {
	case err := <-done:
		return err
	case <-time.After(raftStopTimeout):
		return fmt.Errorf("stopping raft: timed out after %s", raftStopTimeout)
	}
}
