// Package raftstore implements a node of the cluster: reads, writes and membership on top of a
// Raft log. See DESIGN.md.
package raftstore

import (
	"net"
	"os"
	"sync"
	"sync/atomic"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/startup"
	"github.com/neogan74/konsul/raftstore/restore"
)

// Store is one node. Its methods are safe for concurrent use, also after Shutdown: requests
// then fail with ErrShuttingDown.
//
// Its parts own state, and newStore connects them. A part with exported methods is embedded, so
// they are methods of the Store.
type Store struct {
	*node         // node.go: Raft and its stores; the node's identity and state
	*leadership   // leader.go, transfer.go, campaign.go: IsLeader, Transfer
	*clusterClock // clock.go: ClusterTime

	queue    *proposalQueue
	guard    *diskGuard
	removal  *removal
	machine  *stateMachine
	schedule *snapstore.Schedule
	restorer *restore.Restorer
	locks    *fsm.LockQueue

	repair     *repair
	logMatch   *logMatch
	comparison *comparison

	indexes   *indexBatcher
	commits   *commitNotifier
	reported  *stalenessTracker // from the leader's messages
	confirmed *stalenessTracker // from this node's read-index requests
	caughtUp  atomic.Bool       // see Readable

	aclPrepared chan struct{} // closed when prepareACL has returned

	syncMu    sync.Mutex // one Sync at a time; guards syncDir, syncLock and syncIndex
	syncDir   string     // the directory that Sync has written; "" before the first
	syncLock  *os.File
	syncIndex uint64 // where syncDir continues

	files   *startup.Files
	server  *peer.Server
	running running
	// forwarded is when a follower last sent a command.
	forwarded mono.Instant

	closeOnce sync.Once
	shutErr   error
}

// PeerServer registers methods (ids from 100 on) that other packages offer to the other nodes.
func (s *Store) PeerServer() *peer.Server { return s.server }

// TakePeer serves a connection of another node that the API has accepted; see peer.Listener.Take.
func (s *Store) TakePeer(conn net.Conn) {
	if s.trans == nil { // in memory, without other nodes
		_ = conn.Close()
		return
	}
	s.trans.Listener.Take(conn)
}
