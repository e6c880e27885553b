// Package sim finds the defects where two mechanisms meet. A seed chooses the nodes' settings, the
// requests of clients, and faults that overlap. Afterwards every response is compared with a model.
//
// The same workload and checker run on two kinds of World: whole nodes in a testing/synctest bubble
// (`make simulate`), and real processes (test/e2e/cluster and test/fault). test/DESIGN.md explains
// the checks, and how to read a failure.
//
// This package is not meant for other modules: its API may change in any release.
package sim

import (
	"context"
	"net"
	"time"

	"github.com/neogan74/konsul/internal/failpoint"
)

// World runs the nodes. Only Dial is called concurrently.
type World interface {
	// NewNode returns a node that is not running. The first `founding` nodes form the cluster, and
	// later ones join it.
	NewNode(s Settings, founding int) Node
	// Dial connects a client to a node.
	Dial(ctx context.Context, network, addr string) (net.Conn, error)
	// Network is nil if the world cannot disturb the links between nodes.
	Network() Network
	// Hardware is nil if the world cannot cause its faults.
	Hardware() Hardware
	// Bucket is nil if the nodes save no continuous backups.
	Bucket() *Bucket
	// RequiresTokens reports whether every request needs a token. The first has ManagementSecret.
	RequiresTokens() bool
	// Journal returns the entries that the nodes have applied so far, in any order.
	Journal() ([]Applied, error)
	// Stalls receives a node that has begun a long sleep at a failpoint. It may be nil.
	Stalls() <-chan Node
	// RandomSleeps turns the occasional sleeps at failpoints on or off. Sleeps that imitate
	// a step with much data continue in both cases.
	RandomSleeps(on bool)
}

// Node is a node with its addresses and its data directory. No method waits for the node.
type Node interface {
	ID() string
	// Addrs returns the addresses of the HTTP API and of Raft, as host:port.
	Addrs() (api, raft string)
	// DataPath returns the current data directory.
	DataPath() string
	Start()
	// Terminate begins a clean stop, like SIGTERM.
	Terminate()
	// Kill ends the node at once, like SIGKILL. It does nothing if a clean stop has ended.
	Kill()
	Pause()
	Resume()
}

// Network disturbs the packets from one node to another. Each method returns the function that ends
// the fault. Faults of one link add up.
type Network interface {
	// Cut lets no packet through, without an error at either end.
	Cut(from, to Node) (heal func())
	// Slow adds a latency, and limits the bytes per second.
	Slow(from, to Node, latency time.Duration, rate int) (heal func())
}

// Hardware causes the faults of a machine that still responds. Each method returns the function
// that ends the fault.
type Hardware interface {
	// SlowSyncs makes each sync of some files take d, or until the fault ends.
	SlowSyncs(n Node, files Files, d time.Duration) (heal func())
	// HoldAt makes a node wait at a failpoint. reached has a buffer, and gets a value when the node
	// first arrives there, even after the release.
	HoldAt(n Node, point string) (reached <-chan struct{}, release func())
	// LoseLarge drops the large packets of a link, as a wrong MTU does. As with TCP, a connection
	// delivers nothing after its first lost packet.
	LoseLarge(from, to Node) (heal func())
	// Reset breaks the connections between two nodes, and both ends notice it.
	Reset(a, b Node)
	// Reject is Reset, after which new connections between the nodes are refused.
	Reject(a, b Node) (heal func())
	// Unplug drops all packets from and to a node's address, also those of clients.
	Unplug(n Node) (heal func())
	// DropConnects lets no new connection to a node's address open or fail.
	DropConnects(n Node) (heal func())
}

// Files names a part of a data directory.
type Files string

// The parts of a data directory.
const (
	AllFiles   Files = "all files"
	RaftFiles  Files = "the log, the term and the vote"
	StateFiles Files = "the engine, the history and the snapshots"
)

// Applied is a log entry that a node has applied.
type Applied struct {
	failpoint.Entry
	Node string
}

// Settings are the options in which the nodes of a cluster differ.
type Settings struct {
	ID string
	// Timeout is the heartbeat timeout and the election timeout.
	Timeout           time.Duration
	SnapshotInterval  time.Duration
	SnapshotThreshold uint64
	TrailingLogs      uint64
	MaxAppendEntries  int
	// QueueDepth is the size of the leader's queue; 0 = the default. Only a bubble supports it.
	QueueDepth int
	// NoWatermarkDelay makes the node read everything before its last checkpoint from the history.
	NoWatermarkDelay bool
	Limits           HistoryLimits
}

// raisesWatermarkSoon reports whether the node's GC watermark certainly follows the writes within
// seconds. After a node has received a snapshot, its watermark stays until it takes one itself.
func (s Settings) raisesWatermarkSoon() bool {
	return s.NoWatermarkDelay && s.SnapshotThreshold <= 200 && s.SnapshotInterval <= 3*time.Second
}

// HistoryLimits bound the history of a node. At most one field is set; 0 = the default.
type HistoryLimits struct {
	Retention time.Duration
	Bytes     int64
}

// roomForSettings is a limit in bytes at which the settings stay within their share.
const roomForSettings = 128 << 10

// canLoseSettings reports whether the limits can remove quiet changes during a run. A longer
// retention only makes the files smaller.
func (l HistoryLimits) canLoseSettings() bool {
	return (l.Bytes > 0 && l.Bytes < roomForSettings) || (l.Retention > 0 && l.Retention < 10*time.Minute)
}
