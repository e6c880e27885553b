// Package raftstore replicates writes through the Raft log (Store.Apply), and serves consistent
// reads (Store.View). A follower forwards its writes to the leader. Package fsm applies the log,
// and package cluster decides who is a member. See raftstore/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package raftstore

import (
	"net"
	"sync"
	"sync/atomic"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/divergence"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/restore"
)

// Store is one node. Its methods are safe for concurrent use, also after Shutdown: requests
// then fail with ErrShuttingDown.
//
// Its parts own state, and makeParts connects them. A part with exported methods is embedded, so
// they are methods of the Store.
type Store struct {
	*node        // node.go: Raft and its stores; the node's identity and state
	*leadership  // leader.go, transfer.go: IsLeader, Transfer
	*candidacy   // campaign.go: SetDuplicateID
	*reader      // view.go, readindex.go, readable.go: View, ReadIndex, Readable
	*writer      // apply.go, idempotency.go: Apply
	*compactor   // compact.go, purge.go: Compact, CollectGarbage, DropHistory
	*historyCopy // history.go: HistoryReady
	*syncer      // sync.go: Sync

	queue    *proposalQueue
	progress *progressWatch
	guard    *diskGuard
	removal  *removal
	machine  *stateMachine
	schedule *snapstore.Schedule
	restorer *restore.Restorer
	backups  *backupSource
	locks    *fsm.LockQueue

	contenders *fair.Slots // of maxContenderBytes

	repair     *repair
	logMatch   *divergence.LogMatch
	comparison *divergence.Comparison

	aclPrepared chan struct{} // closed when prepareACL has returned

	files   *startup.Files
	server  *peer.Server
	running running
	// forwarded is when a follower last sent a command.
	forwarded mono.Instant
	// refusal is nil unless this node has refused the last snapshot for lack of space, or has got
	// none since its start.
	refusal atomic.Pointer[refusal]

	closeOnce sync.Once
	shutErr   error
}

// PeerServer registers methods (ids from 100 on) that other packages offer to the other nodes.
func (s *Store) PeerServer() *peer.Server { return s.server }

// Backups is the source of this node's backups.
func (s *Store) Backups() backup.Node { return s.backups }

// TakePeer serves a connection of another node that the API has accepted; see peer.Listener.Take.
func (s *Store) TakePeer(conn net.Conn) {
	if s.trans == nil { // in memory, without other nodes
		_ = conn.Close()
		return
	}
	s.trans.Listener.Take(conn)
}
