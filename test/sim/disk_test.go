//go:build failpoints

package sim

import (
	"context"
	"slices"
	"strings"
	"sync"
	"time"
)

// raftSync is the failpoint before each sync of the log, the term and the vote.
const raftSync = "raftlog.sync"

// syncedAt returns the files that a node syncs next to a failpoint, or "".
func syncedAt(point string) Files {
	switch {
	case point == raftSync:
		return RaftFiles
	case strings.HasPrefix(point, "write."), strings.HasPrefix(point, "wrote."),
		strings.HasSuffix(point, ".after-sync"), point == "snapshot.after-close":
		return StateFiles
	}
	return ""
}

// disk has the faults of a node's disk, including the healed ones. They outlast a restart.
type disk struct {
	mu     sync.Mutex
	faults []diskFault
}

type diskFault struct {
	files  Files
	takes  time.Duration
	healed chan struct{}
}

func (w *bubbleWorld) SlowSyncs(n Node, files Files, takes time.Duration) func() {
	d := &n.(*node).disk
	healed := make(chan struct{})
	d.mu.Lock()
	defer d.mu.Unlock()
	d.faults = append(d.faults, diskFault{files, takes, healed})
	return func() { close(healed) }
}

// awaitSync waits for as long as the sync at a failpoint takes, or until ctx ends.
func (d *disk) awaitSync(ctx context.Context, point string) {
	files := syncedAt(point)
	if files == "" {
		return
	}
	d.mu.Lock()
	faults := slices.Clip(d.faults)
	d.mu.Unlock()
	for _, f := range faults {
		if f.files != files && f.files != AllFiles {
			continue
		}
		select {
		case <-time.After(f.takes):
		case <-f.healed:
		case <-ctx.Done():
		}
	}
}
