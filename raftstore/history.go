package raftstore

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"path/filepath"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/disk/statefile"
	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/internal/persistence/changelog"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

const (
	// historyPoll is how often to check whether the history has a gap, or was dropped.
	historyPoll = 500 * time.Millisecond
	// fetchTimeout bounds the request for one page of the history.
	fetchTimeout = 15 * time.Second
	// fetchSpace is the free space above the minimum that copying a file needs, in bytes.
	fetchSpace = 64 << 20
	// purgePause is the pause after a purge that failed.
	purgePause = 30 * time.Second
	// purgedFormat is the format of the file that stores Store.purged.
	purgedFormat = 1
)

// fillHistory copies the changes that this node lacks from the other members. It asks the leader
// last, because that has the most work.
func (s *Store) fillHistory() {
	if s.Readable() != nil {
		return
	}
	lacksSpace := s.disk.Spare() < fetchSpace
	leader, _, _ := s.Leader()
	var members []changelog.Fetch
	for _, member := range s.servers() {
		fetch := func(request []byte) ([]byte, error) {
			if lacksSpace {
				return nil, ErrDiskFull
			}
			return s.fetchHistory(member, request)
		}
		switch string(member.ID) {
		case s.NodeID():
		case leader:
			members = append(members, fetch)
		default:
			members = slices.Insert(members, 0, fetch)
		}
	}
	s.db.History().Fill(members)
	if !s.id.LacksHistory() || s.db.History().CopyUnfinished() {
		return
	}
	if err := s.id.SetHistoryCopied(); err != nil {
		s.log.Debug("cannot record that this node has copied the history; retrying", "error", err)
	}
}

// fetchHistory requests one page. A non-voter that does not respond counts as having nothing: it
// may have been added and never started, and would keep the copy unfinished forever.
func (s *Store) fetchHistory(member raft.Server, request []byte) ([]byte, error) {
	ctx, cancel := context.WithTimeout(s.stopping, fetchTimeout)
	defer cancel()
	page, err := s.client.Call(ctx, string(member.ID), string(member.Address), methodHistory, request)
	if err != nil && member.Suffrage != raft.Voter {
		return nil, fmt.Errorf("%w: %w", changelog.ErrMissing, err)
	}
	return page, err
}

// HistoryReady returns ErrNotReady while a node that joined with an empty disk copies the history,
// so that automation does not replace the next node yet. A copy that stalls is no error.
//
// It is separate from Ready, because the node does all its other work meanwhile. Call it after
// Ready: a node that has not caught up does not know what it lacks.
func (s *Store) HistoryReady() error {
	if s.id.LacksHistory() && s.db.History().CachedReport().Fetching {
		return fmt.Errorf("%w: it is new and still copies the history: wait before you replace another node",
			ErrNotReady)
	}
	return nil
}

// handleHistory serves fillHistory of another member, unless this node's data may be wrong.
func (s *Store) handleHistory(ctx context.Context, from string, request []byte) ([]byte, error) {
	if !s.isUp() {
		return nil, status.Encode(ErrNotReady)
	}
	if !s.isMember(from) || cmp.Or(s.usable(), s.Readable(), s.comparison.Mismatch()) != nil {
		return nil, status.Encode(ErrNotReady)
	}
	return s.db.History().Serve(ctx, request)
}

// ErrTooManyDrops means that the state cannot list another prefix whose history was dropped.
var ErrTooManyDrops = fmt.Errorf("nothing was dropped: "+
	"the history of %d prefixes was dropped before, which is the limit; "+
	"drop a shorter prefix that covers some of them, or the whole history", command.MaxDroppedPrefixes)

// Drop is a request to drop the history.
type Drop struct {
	Prefix []byte
	// By and StatedName are as in Proposal.
	By         *acl.Identity
	StatedName string
}

// Propose puts the drop into the log with apply, and returns its index. Errors: ErrTooManyDrops,
// ErrAccessChanged, and those of apply.
func (d Drop) Propose(
	ctx context.Context, apply func(context.Context, Proposal) (*command.Result, error),
) (uint64, error) {
	res, err := apply(ctx, Proposal{
		Command: &command.HistoryDrop{Prefix: d.Prefix}, By: d.By, StatedName: d.StatedName, Tenant: fair.System,
	})
	switch {
	case err != nil:
		return 0, err
	case res.Code == command.Result_LIMIT:
		return 0, ErrTooManyDrops
	case res.Code == command.Result_ACCESS_CHANGED:
		return 0, ErrAccessChanged
	}
	return res.Index, nil
}

// DropHistory removes the earlier versions of the keys with a prefix from every member, for example
// after a secret has leaked. With an empty prefix it removes those of all records.
//
// It returns when this node has removed them, unless an open view or a lack of space postpones that
// (Maintained.KeptDropped, KeptLog). The other members do so when they apply the entry. Errors:
// those of Drop.Propose and Compact.
func (s *Store) DropHistory(ctx context.Context, d Drop) (mvcc.Maintained, error) {
	if err := s.purging.Acquire(ctx, 1); err != nil {
		return mvcc.Maintained{}, fmt.Errorf("%w: %w", ErrNotReady, err)
	}
	defer s.purging.Release(1)
	before, err := s.db.Usage()
	if err != nil {
		return mvcc.Maintained{}, err
	}
	applying, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	index, err := d.Propose(applying, s.Apply)
	if err != nil {
		return mvcc.Maintained{}, err
	}
	if err := s.waitApplied(applying, index); err != nil {
		return mvcc.Maintained{}, err
	}
	m, err := s.purge(ctx, index)
	m.Before = before
	return m, err
}

// purgeDue returns the index of a drop that this node can purge now; 0 if there is none. Another
// member may have proposed it, or the purge may have been interrupted.
func (s *Store) purgeDue() uint64 {
	dropped := s.db.History().LastDrop()
	if dropped <= max(s.purged.Load(), s.fsm.RestoreIndex()) || dropped > s.db.Published() {
		return 0
	}
	heldByView := s.fsm.SnapshotIndex() >= dropped && s.db.Watermark() < dropped
	_, _, hasLeader := s.Leader()
	if heldByView || !hasLeader || s.disk.BelowReserve() || s.Readable() != nil {
		return 0
	}
	return dropped
}

// purgeIfDue completes a drop, or waits for the call that does.
func (s *Store) purgeIfDue(ctx context.Context) error {
	if s.purgeDue() == 0 {
		return nil
	}
	if err := s.purging.Acquire(ctx, 1); err != nil {
		return err
	}
	defer s.purging.Release(1)
	dropped := s.purgeDue()
	if dropped == 0 {
		return nil
	}
	// Without a snapshot, each attempt would rewrite the tables in vain and add a file to the log.
	if err := s.snapshotGate.Check(); err != nil {
		return err
	}
	_, err := s.purge(ctx, dropped)
	return err
}

func (s *Store) purgeInBackground() {
	if err := s.purgeIfDue(s.stopping); err != nil && s.stopping.Err() == nil {
		s.log.Warn("cannot remove the dropped history from the engine and the log; retrying", "error", err)
		_ = sleep.For(s.stopping, purgePause)
	}
}

// purge removes the versions before an index from the engine's tables, the Raft log and the
// snapshots, and the dropped changes from the history. It records its success last, so a purge that
// a crash interrupts is repeated. The caller holds s.purging.
func (s *Store) purge(ctx context.Context, index uint64) (mvcc.Maintained, error) {
	if err := s.beginLogFile(ctx); err != nil {
		return mvcc.Maintained{}, err
	}
	m, err := s.compact(ctx)
	if err != nil || m.KeptDropped || m.KeptLog {
		return m, err
	}
	// The log is last, so followers have had time to fetch its entries.
	if err := s.dropLog(); err != nil {
		return m, err
	}
	s.purged.Store(index)
	if s.cfg.InMemory {
		return m, nil
	}
	return m, statefile.Write(s.purgedFile(), purgedFormat, purgedState{index})
}

type purgedState struct {
	Index uint64 `json:"index"`
}

func (s *Store) purgedFile() string {
	return filepath.Join(s.cfg.DataDir, store.EngineDir, "purged.json")
}

// loadPurged sets s.purged. If the file cannot be read, the last purge is repeated.
func (s *Store) loadPurged() {
	if s.cfg.InMemory {
		return
	}
	var state purgedState
	if _, err := statefile.Read(s.purgedFile(), purgedFormat, &state); err == nil {
		s.purged.Store(state.Index)
	}
}

// beginLogFile moves the end of the Raft log to a new file, so that dropLog can remove the current
// one. That takes three empty entries: one ends the file, and dropLog leaves two.
func (s *Store) beginLogFile(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, s.cfg.RequestTimeout)
	defer cancel()
	s.logs.EndSegment()
	for range 3 {
		res, err := s.Apply(ctx, Own("purge of the history", &command.Txn{}))
		if err != nil {
			return err
		}
		if err := s.waitApplied(ctx, res.Index); err != nil {
			return err
		}
	}
	return nil
}

// dropLog removes the entries and snapshots before the newest snapshot.
func (s *Store) dropLog() error {
	first, err := s.logs.FirstIndex()
	if err != nil {
		return err
	}
	if newest := s.fsm.SnapshotIndex(); first > 0 && first < newest {
		if err := s.logs.DeleteRange(first, newest-1); err != nil {
			return err
		}
	}
	s.snaps.RemoveUnusable(math.MaxUint64)
	return nil
}
