package transport

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/clock/mono"
)

// activity records when this node works on a leader's entries or snapshot.
type activity struct {
	handling atomic.Int64 // the messages that have no response yet
	last     mono.Instant // the last response, or the last arrival of a part of a long message
}

func (a *activity) begin() { a.handling.Add(1) }

func (a *activity) end() {
	a.last.Set(time.Now())
	a.handling.Add(-1)
}

// Idle returns for how long this node has neither received nor stored entries or a snapshot.
// Heartbeats do not count.
func (t *Transport) Idle() time.Duration {
	if t.activity.handling.Load() > 0 {
		return 0
	}
	if idle, ever := t.activity.last.Since(); ever {
		return idle
	}
	return math.MaxInt64
}

// hasData reports whether a message has entries or a snapshot.
func hasData(cmd any) bool {
	switch m := cmd.(type) {
	case *raft.AppendEntriesRequest:
		return len(m.Entries) > 0
	case *raft.InstallSnapshotRequest:
		return true
	}
	return false
}
