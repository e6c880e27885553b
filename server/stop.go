package server

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/neogan74/konsul/cluster"
)

const (
	// gracefulTimeout bounds the first part of a stop: open requests, the transfer of leadership
	// and leaving the cluster.
	gracefulTimeout = 15 * time.Second
	// transferTimeout bounds the transfer of leadership, which takes milliseconds if it works.
	transferTimeout = 2 * time.Second
)

// drain reports the node as not ready but keeps serving for drain_delay, because load balancers
// notice the change late. If a part has failed or fails meanwhile, drain returns its error at once.
func (s *Server) drain(ctx context.Context) error {
	if err := context.Cause(s.failure); err != nil {
		return err
	}
	s.service.Admin.Withdraw()
	if s.cfg.DrainDelay > 0 {
		s.log.Info("not ready; serving until the delay is over", "drain_delay", s.cfg.DrainDelay)
	}
	select {
	case <-time.After(s.cfg.DrainDelay):
		return nil
	case <-ctx.Done():
		return nil
	case <-s.Failed():
		return context.Cause(s.failure)
	}
}

// stop stops the parts that have started, each after the parts that use it. A timeout loses no
// data, because acknowledged writes are on disk already.
func (s *Server) stop(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, gracefulTimeout)
	defer cancel()

	// 1. Become not ready, end watches, and close each connection with its next response, so that
	// clients connect to other nodes.
	if s.api != nil {
		_ = s.local.Close()
		s.client.CloseIdleConnections()
		s.api.Drain()
		s.api.Settle(ctx)
		s.console.Close()
	}
	if s.dns != nil {
		if err := s.dns.Close(ctx); err != nil {
			s.log.Warn("some DNS queries were cut off", "error", err)
		}
	}

	// 2. Accept no more connections. Open requests continue: while leadership moves in step 3, this
	// node forwards them to the next leader.
	served := make(chan error, 1)
	if s.http != nil {
		s.client.CloseIdleConnections() // Shutdown would wait for one that has had no request
		go func() { served <- s.http.Shutdown(ctx) }()
	} else {
		served <- s.closeListener()
	}

	// 3. Transfer leadership, or leave the cluster, so that the others need not wait for an
	// election timeout.
	if s.cluster != nil {
		s.handOver(ctx)
	}

	// 4. Wait for open requests, which use the parts below.
	if err := <-served; err != nil {
		s.log.Warn("some requests were cut off", "error", err)
		_ = s.http.Close()
	}
	_ = s.closeListener() // Shutdown misses it if the goroutine of serveAPI has not run yet
	s.audit.Close()

	// 5. Stop the reconcilers, the checks and the membership, which write through the store.
	if s.reconcilers != nil {
		s.reconcilers.Close()
	}
	if s.checks != nil {
		s.checks.Close()
	}
	if s.stopBackground != nil {
		s.stopBackground()
		<-s.clusterDone
	}

	// 6. End the schedule of backups, and save the writes since its last increment.
	if s.scheduleDone != nil {
		select {
		case <-s.scheduleDone:
		case <-ctx.Done(): // a write to a network file system cannot be cancelled
		}
		s.saveLastBackup()
	}

	// 7. Remove the metrics, which read the store. Stop Raft, the engine and the log, and then
	// unlock the data directory.
	s.metrics.unregisterAll()
	if s.store != nil {
		if err := s.store.Shutdown(ctx); err != nil {
			return fmt.Errorf("closing the node: %w", err)
		}
	}
	return nil
}

// handOver leaves the cluster if that is configured, or else transfers leadership if this node
// leads. If it fails, the others elect a leader after their timeout.
func (s *Server) handOver(ctx context.Context) {
	// A node that has failed stays a member: it will be started again, and a removal is final.
	if s.cfg.LeaveOnTerminate && s.failure.Err() == nil {
		err := s.cluster.LeaveSelf(ctx)
		switch {
		case err == nil:
			s.log.Info("left the cluster")
		case errors.Is(err, cluster.ErrLastVoter):
			s.log.Info("not leaving the cluster, because this node is the only member")
		default:
			s.log.Warn("leaving the cluster failed; stopping anyway", "error", err)
		}
		return
	}
	if len(s.store.Servers()) < 2 || !s.store.IsLeader() {
		return
	}
	// The timeout is short, because no node responds if the whole cluster stops at the same time.
	ctx, cancel := context.WithTimeout(ctx, max(transferTimeout, s.store.MinTimeout()))
	defer cancel()
	if err := s.store.Transfer(ctx, ""); err != nil {
		s.log.Warn("transferring leadership failed; stopping anyway", "error", err)
		return
	}
	// Transfer also succeeds if the node steps down meanwhile, so another node may not lead yet.
	s.log.Info("stepped down as the leader")
}

func (s *Server) closeListener() error {
	if s.listener == nil {
		return nil
	}
	return s.listener.Close()
}
