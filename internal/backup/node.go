package backup

import (
	"context"
	"io"

	"github.com/neogan74/konsul/internal/snapshot"
)

// Node is the member of a cluster whose state a Schedule saves; see raftstore.Store.Backups.
type Node interface {
	// BackupPosition describes the newest state. Unless stale is set, it first waits until the node
	// has every write that was acknowledged before the call.
	BackupPosition(ctx context.Context, stale bool) (Position, error)
	// BackupMarkerAt returns the marker of the state at an index from Position.Oldest to
	// Position.Index.
	BackupMarkerAt(index uint64) (snapshot.Marker, error)
	// Backup streams the newest state to w.
	Backup(ctx context.Context, w io.Writer, o Options) (snapshot.Header, snapshot.Footer, error)
	// BackupAt streams the earlier state that h describes to w, with that header. It may fail
	// unless Hold keeps the state.
	BackupAt(ctx context.Context, w io.Writer, h snapshot.Header) error
	// Hold keeps the newest state and all later ones for BackupAt, until release is called.
	Hold() (release func(), err error)
	// BeginTimeline gives the cluster a new, random timeline. The change is committed, and applied
	// on this node, on return.
	BeginTimeline(ctx context.Context) error
	// RefuseForwardedWrites makes the node refuse the writes of other nodes until it stops, even if
	// it leads. It then waits for the writes in progress, and fails if ctx ends first.
	RefuseForwardedWrites(ctx context.Context) error
}

// Position describes the state of a node.
type Position struct {
	// Cluster, Timeline and Marker are as in the header of a backup. Cluster is never empty.
	Cluster  string
	Timeline uint32
	Marker   snapshot.Marker
	// Index is the applied index.
	Index uint64
	// Changed is an index after which no data has changed.
	Changed uint64
	// Oldest is the lowest index that an increment can start from.
	Oldest uint64
	// Dropped is the index of the last restore or drop of a history; 0 = none.
	Dropped uint64
}

func (p Position) origin() origin { return origin{p.Cluster, p.Timeline} }

// Options select the content of a backup.
type Options struct {
	// Since, if not 0, makes an increment: the changes after that index.
	Since uint64
	// Stale takes this node's state, without asking a leader. Use it when there is no leader.
	Stale bool
	// Continuous marks a backup of a chain in which each increment starts from the last one saved.
	// The health report does not offer it as the start of an increment.
	Continuous bool
	// Begin, if not nil, is called with the header before anything is written.
	Begin func(snapshot.Header)
}
