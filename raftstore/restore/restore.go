// Package restore replaces the state of a running cluster by a backup. See "Restoring a running
// cluster" in internal/backup/DESIGN.md.
//
// This package is not meant for other modules: its API may change in any release.
package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/fsm/statecheck"
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/internal/snapstore"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

// state is how far a restore is. Nothing changes for clients before the commit.
//
//	                all pieces        the COMMIT         the log reaches       every member
//	                are in the log    entry applies      the restore's index   that responds has it
//	upload ------------------> commit --------> fastForward --------> install --------> done
//	  |                          |
//	  +--- error: ABORT entry ---+--> done, without effect
//
// The node that received the request uploads, lets the members prepare, commits and waits. The
// leader fast-forwards the log. Every member switches to the new state when it applies the COMMIT
// entry. All of it is in the log, so another leader continues where one stopped.
type state string

const (
	upload      state = "upload"
	commit      state = "commit"
	fastForward state = "fast-forward"
	install     state = "install"
	done        state = "done"
)

// Options are the parts of a node that a restore uses.
type Options struct {
	NodeID    string
	Raft      *raft.Raft
	FSM       *fsm.FSM
	DB        *mvcc.DB
	Snapshots *snapstore.Store
	Server    *peer.Server
	Client    *peer.Client
	// Fits returns ErrDiskFull unless this node's disk has the space.
	Fits func(Space) error
	// Apply proposes a command on any node and returns when it is applied.
	Apply Apply
	// Install is Raft.Restore. Tests delay it.
	Install func(*raft.SnapshotMeta, io.Reader, time.Duration) error
	// Commit tells raft, which leads in term, that its entries up to index are committed. Raft
	// applies them and becomes a follower.
	Commit func(term, index uint64)
	// IsLeader reports whether this node leads and has applied all entries that earlier leaders
	// committed.
	IsLeader func() bool
	// Usable returns an error if this node accepts no requests. CheckFreeSpace returns one if its
	// disk accepts no new data.
	Usable, CheckFreeSpace func() error
	// RequestTimeout bounds one step.
	RequestTimeout time.Duration
	Logger         hclog.Logger
}

// Apply proposes a step of a restore for the client that c names.
type Apply func(ctx context.Context, m proto.Message, c Choices) (*command.Result, error)

// upkeep makes the entries that complete or abort a restore, whoever has begun it.
var upkeep = acl.Unrestricted("end of a restore")

// Restorer restores backups on one node. Run does the leader's part.
type Restorer struct {
	Options

	attempt  chan struct{} // has a token during a fast-forward, and after Stop
	failedAt mono.Instant  // of the last fast-forward that failed

	mu    sync.Mutex
	id    string // of the restore that this node carries out; "" = none
	state state
}

// New returns the Restorer of a node whose raft runs.
func New(o Options) *Restorer {
	r := &Restorer{Options: o, state: done, attempt: make(chan struct{}, 1)}
	r.register()
	return r
}

// Restore is raftstore.Store.Restore, for a backup whose format the log has.
func (r *Restorer) Restore(ctx context.Context, src snapshot.Source, c Choices) (uint64, error) {
	id := datadir.NewID()
	if err := r.begin(id); err != nil {
		return 0, err
	}
	defer r.enter(done)
	if err := r.checkMembersSpace(ctx, OwnSpaceNeeded(c.Footer), SpaceNeeded(c.Footer)); err != nil {
		return 0, err
	}
	p := newProposer(id, r.NodeID, c, r.retry)
	p.checkSpace = func(ctx context.Context, s Space) error { return r.checkMembersSpace(ctx, s, s) }
	p.prepare = r.prepareMembers
	p.enter = r.enter
	p.warn = r.Logger.Warn
	index, err := p.run(ctx, statecheck.Backup(src))
	if err != nil {
		return 0, err
	}
	r.enter(fastForward)
	if err := r.writable(ctx, c); err != nil {
		return index, err
	}
	r.enter(install)
	r.awaitMembers(ctx, index)
	return index, nil
}

// begin admits one restore at a time.
func (r *Restorer) begin(id string) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.state != done {
		return fmt.Errorf("%w: this node is busy with another restore (%s)", status.ErrOverloaded, r.state)
	}
	r.id, r.state = id, upload
	return nil
}

func (r *Restorer) enter(s state) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.Logger.Debug("restoring a backup", "restore", r.id, "state", string(s))
	r.state = s
	if s == done {
		r.id = ""
	}
}

// carriesOut reports whether this node carries out the restore with this id.
func (r *Restorer) carriesOut(id string) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.id == id
}

const (
	// stallTimeout bounds how long a restore waits without any progress. It is longer than any
	// election.
	stallTimeout = time.Minute
	retryPause   = 100 * time.Millisecond
)

// writable returns when the cluster accepts writes again: the log is fast-forwarded.
func (r *Restorer) writable(ctx context.Context, c Choices) error {
	if _, err := r.retry(ctx, &command.Txn{}, c); err != nil {
		return status.Unknown(fmt.Errorf("the backup is restored, but the cluster accepts no writes yet: %w", err))
	}
	return nil
}

// retry is Apply for a command that may be repeated whatever its outcome, as each step of a restore
// may. It proposes the command until it is applied.
func (r *Restorer) retry(ctx context.Context, m proto.Message, c Choices) (*command.Result, error) {
	step, _ := m.(*command.Restore)
	long := step.GetStep() == command.Restore_COMMIT // one attempt may run until the deadline of ctx
	end := time.Now().Add(stallTimeout)
	unknown := false
	for {
		attempt, cancel := ctx, context.CancelFunc(func() {})
		if !long {
			attempt, cancel = context.WithTimeout(ctx, r.RequestTimeout)
		}
		began := time.Now()
		res, err := r.Apply(attempt, m, c)
		cancel()
		if long { // the time for applying a COMMIT does not count for the limit
			end = end.Add(time.Since(began))
		}
		unknown = unknown || errors.Is(err, status.ErrOutcomeUnknown)
		switch {
		case err == nil && unknown && res.Code != command.Result_OK:
			// For example, the first COMMIT took effect, and another restore followed it.
			return nil, status.Unknown(stepError(res))
		case err == nil:
			return res, nil
		case !repeatable(err), time.Since(end) > r.fastForwardTime(m):
			return nil, status.UnknownIf(unknown, err)
		}
		if err := sleep.For(ctx, retryPause); err != nil {
			return nil, status.UnknownIf(unknown, fmt.Errorf("%w: %w", status.ErrNotReady, err))
		}
	}
}

// fastForwardTime returns how much longer than stallTimeout a command is repeated. The cluster
// refuses the write after a restore during the fast-forward, which writes the whole state.
func (r *Restorer) fastForwardTime(m proto.Message) time.Duration {
	if _, isStep := m.(*command.Restore); isStep {
		return 0
	}
	return r.DB.ScanTime()
}

// repeatable reports whether another attempt may succeed.
func repeatable(err error) bool {
	for _, final := range []error{
		status.ErrRemoved, status.ErrShuttingDown, status.ErrNotMember, datadir.ErrWrongCluster,
	} {
		if errors.Is(err, final) {
			return false
		}
	}
	return errors.Is(err, status.ErrOutcomeUnknown) || status.NotApplied(err)
}
