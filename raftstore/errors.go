package raftstore

import (
	"errors"
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// The errors of a replicated node. A request that was "not applied" may be repeated. After
// ErrOutcomeUnknown it may be repeated only if that does no harm (an idempotency key).
var (
	// ErrNoLeader: no leader is known, and none was elected before the timeout. Not applied.
	ErrNoLeader = status.ErrNoLeader
	// ErrNotLeader: only the leader can do this, and this node does not lead. Not applied.
	ErrNotLeader = status.ErrNotLeader
	// ErrNotReady: this node has not caught up with its log or its new leadership yet. Not
	// applied.
	ErrNotReady = status.ErrNotReady
	// ErrOverloaded: a bounded queue is full, or a record is overwritten too fast. Not applied.
	ErrOverloaded = status.ErrOverloaded
	// ErrShuttingDown: this node is stopping. Not applied.
	ErrShuttingDown = status.ErrShuttingDown
	// ErrDiskFull: this node, or a majority, has less free disk than it must have for the
	// request. Not applied.
	ErrDiskFull = datadir.ErrDiskFull
	// ErrOutcomeUnknown: proposed, but whether it was or will be applied is not known.
	ErrOutcomeUnknown = status.ErrOutcomeUnknown
	// ErrWrongCluster: this node belongs to another cluster.
	ErrWrongCluster = datadir.ErrWrongCluster
	// ErrRemoved: this node was removed from the cluster. Not applied.
	ErrRemoved = status.ErrRemoved
	// ErrDiverged: this node's data differs from the majority's. It wraps ErrNotReady. Not applied.
	ErrDiverged = fmt.Errorf("%w: its data has diverged from the majority's", ErrNotReady)
	// ErrNotMember: the node is not (yet) a member of the cluster. Not applied.
	ErrNotMember = status.ErrNotMember
	// ErrDamaged: the data on disk cannot be used. The text has the cause and the recovery steps.
	ErrDamaged = datadir.ErrDamaged
	// ErrLocked: another process uses the data directory.
	ErrLocked = datadir.ErrLocked
	// ErrBadConfig: a field of Config cannot be honoured.
	ErrBadConfig = datadir.ErrBadConfig
)

// ErrorCode is an error with the name that it has between nodes.
type ErrorCode = status.Code

// ErrorCodes returns the errors that keep their meaning between nodes. An error that wraps several
// has the name of the first. ErrOutcomeUnknown is the first, and ErrNotReady the last.
func ErrorCodes() []ErrorCode { return slices.Clone(status.Codes) }

// NotApplied reports whether err says that the command was not applied and
// never will be, so that repeating it is safe.
func NotApplied(err error) bool { return status.NotApplied(err) }

// Unknown returns ErrOutcomeUnknown with the text of cause. It matches no refusal that cause wraps.
// Use it for an error that follows a step or an attempt that may have taken effect.
func Unknown(cause error) error { return status.Unknown(cause) }

// UnknownIf returns Unknown(err) if an earlier step or attempt may have changed something, and
// otherwise err.
func UnknownIf(changed bool, err error) error { return status.UnknownIf(changed, err) }

// outcome converts Raft's error for a proposal to this package's. Only a refusal before the append
// means that the entry was not applied. After a loss of leadership the next leader may commit it,
// and after a shutdown a Raft that hangs on its disk may still append it.
func outcome(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, ErrOutcomeUnknown):
		return err
	case errors.Is(err, raft.ErrNotLeader):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w", errQueueFull, err)
	case errors.Is(err, ErrDiskFull):
		return err
	default:
		return Unknown(err)
	}
}
