// Package replaced keeps the states that restores have replaced, so that a restore can be taken
// back. See "Taking a restore back" in internal/backup/DESIGN.md.
package replaced

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"golang.org/x/sync/semaphore"

	"github.com/neogan74/konsul/internal/backup"
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/internal/failpoint"
	"github.com/neogan74/konsul/internal/peer"
	"github.com/neogan74/konsul/internal/persistence/mvcc"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/persistence/store"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/datadir"
)

// A node keeps the states of the last MaxStates restores, each for Retention.
const (
	MaxStates = 5
	Retention = 7 * 24 * time.Hour
)

// retryPause is the pause after a failure.
const retryPause = 30 * time.Second

// State is a state that a restore has replaced.
type State struct {
	// Restore is the index of the state that has replaced it.
	Restore uint64 `json:"restore"`
	// Header has the time of the switch, by the clock of the node that keeps the state.
	Header snapshot.Header `json:"header"`
	// Size is that of its backup, unencrypted; 0 until it is saved.
	Size int64 `json:"size"`
}

// Expires returns when the state is removed at the latest.
func (s State) Expires() time.Time { return time.Unix(0, s.Header.CreatedAt).Add(Retention) }

// Options are the parts of a node that a Keeper uses.
type Options struct {
	DataDir string // "" = in memory
	DB      *mvcc.DB
	// Keys encrypt the files; nil for none.
	Keys *encryption.FileKeys
	// CheckSpace returns an error if the disk has no space for the next part of a file.
	CheckSpace func() error
	// Free returns the free space of the disk.
	Free func() int64
	// LastRestore is the index of the last restore before the start.
	LastRestore uint64
	// Switching reports whether writes pause for a restore. Only Step calls it.
	Switching func() bool
	// Others returns the other members.
	Others func() []raft.Server
	Server *peer.Server
	Client *peer.Client
	// Timeout bounds a request to another member.
	Timeout time.Duration
	Logger  hclog.Logger
}

// Keeper saves the states that the engine holds as backups, serves them, and removes them. It is
// safe for concurrent use.
type Keeper struct {
	o     Options
	files files

	working  *semaphore.Weighted // held while a state is saved or removed
	failedAt mono.Instant
	// These are guarded by working.
	unreadable []unreadable
	shortages  map[uint64]shortage // by Restore

	mu      sync.Mutex
	saved   map[uint64]State // by Restore
	failure error            // of the last Step
}

// shortage describes a save that did not fit.
type shortage struct {
	free int64 // when it began
	err  error
}

// Open returns the Keeper of an open engine, and registers its methods for the other members.
func Open(o Options) (*Keeper, error) {
	k := &Keeper{o: o, working: semaphore.NewWeighted(1), saved: map[uint64]State{}, shortages: map[uint64]shortage{}}
	k.files = &memoryFiles{all: map[uint64][]byte{}}
	if o.DataDir != "" {
		disk, err := openDiskFiles(datadir.ReplacedDir(o.DataDir), o.Keys, o.Logger)
		if err != nil {
			return nil, fmt.Errorf("reading the states that restores have replaced: %w", err)
		}
		k.files = disk
		k.saved, k.unreadable = disk.load(o.LastRestore)
	}
	for _, h := range o.DB.Store().UnreadableHeld() {
		k.unreadable = append(k.unreadable, unreadableAt(h.Path(), o.LastRestore, h.Remove))
	}
	k.register()
	return k, nil
}

// List returns the states that this node keeps, the oldest first, including those that it has yet
// to save.
func (k *Keeper) List() ([]State, error) {
	all := map[uint64]State{}
	for _, h := range k.o.DB.Store().Held() { // first, because a state is saved before its hold ends
		all[h.Restore] = State{Restore: h.Restore, Header: h.Header}
	}
	maps.Copy(all, k.savedStates())
	if len(all) == 0 {
		return nil, nil
	}
	dropped, err := k.lastDrop()
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(all, func(restore uint64, s State) bool {
		return restore < dropped || time.Now().After(s.Expires())
	})
	list := slices.SortedFunc(maps.Values(all), func(a, b State) int { return cmp.Compare(a.Restore, b.Restore) })
	return list[max(len(list)-MaxStates, 0):], nil
}

func (k *Keeper) savedStates() map[uint64]State {
	k.mu.Lock()
	defer k.mu.Unlock()
	return maps.Clone(k.saved)
}

// lastDrop returns the index of the last drop of the history, or of a prefix of it; 0 = none. It
// reads the log events, because a later restore removes the other records of a drop.
func (k *Keeper) lastDrop() (index uint64, err error) {
	view, err := k.o.DB.View()
	if err != nil {
		return 0, err
	}
	defer view.Close()
	events, err := view.LogEvents()
	for _, e := range events {
		if e.Kind == record.LogEvent_HISTORY_DROP {
			index = max(index, e.Index)
		}
	}
	return index, err
}

func indexOf(list []State, restore uint64) int {
	return slices.IndexFunc(list, func(s State) bool { return s.Restore == restore })
}

// errNotKept means that a state was dropped, has expired, or was never on this node.
var errNotKept = fmt.Errorf("%w: the state before that restore is not kept", backup.ErrNotFound)

// local returns a state of List. Errors: errNotKept.
func (k *Keeper) local(restore uint64) (State, error) {
	list, err := k.List()
	if i := indexOf(list, restore); i >= 0 {
		return list[i], nil
	}
	return State{}, cmp.Or(err, errNotKept)
}

// Step saves and removes what is due. Call it regularly, from one goroutine.
func (k *Keeper) Step(ctx context.Context) {
	if k.working.Acquire(ctx, 1) != nil {
		return
	}
	defer k.working.Release(1)
	err := k.prune()
	if since, failed := k.failedAt.Since(); failed && since < retryPause {
		return
	}
	held := k.o.DB.Store().Held() // before Switching, which then covers the restore of each
	if k.o.Switching() {          // the switch needs the processor and the disk
		return
	}
	for _, h := range held {
		err = errors.Join(err, k.ifItMayFit(h.Restore, func() error { return k.save(ctx, h) }))
	}
	k.mu.Lock()
	k.failure = err
	k.mu.Unlock()
	if err != nil && ctx.Err() == nil {
		k.failedAt.Set(time.Now())
		k.o.Logger.Warn("cannot save or remove the data that a restore has replaced; retrying", "error", err)
	}
}

// ifItMayFit calls save, unless an attempt with as much free space did not fit: each one fills the
// disk so far that the node refuses writes. It then returns the error of that attempt.
func (k *Keeper) ifItMayFit(restore uint64, save func() error) error {
	free := k.o.Free()
	last, failed := k.shortages[restore]
	if failed && free <= last.free {
		return last.err
	}
	err := save()
	if errors.Is(err, datadir.ErrDiskFull) || errors.Is(err, syscall.ENOSPC) {
		k.shortages[restore] = shortage{free: free, err: err}
	}
	return err
}

// Prune removes the files of the states that List omits.
func (k *Keeper) Prune(ctx context.Context) error {
	if err := k.working.Acquire(ctx, 1); err != nil {
		return err
	}
	defer k.working.Release(1)
	return k.prune()
}

func (k *Keeper) prune() error {
	held := k.o.DB.Store().Held() // before List, which must know each of them
	list, err := k.List()
	if err != nil {
		return err
	}
	for _, h := range held {
		if indexOf(list, h.Restore) < 0 {
			err = errors.Join(err, h.Remove())
		}
	}
	for restore := range k.savedStates() {
		if indexOf(list, restore) < 0 {
			err = errors.Join(err, k.remove(restore))
		}
	}
	maps.DeleteFunc(k.shortages, func(restore uint64, _ shortage) bool { return indexOf(list, restore) < 0 })
	return errors.Join(err, k.pruneUnreadable())
}

func (k *Keeper) remove(restore uint64) error {
	if err := k.files.remove(restore); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	delete(k.saved, restore)
	k.o.Logger.Info("removed the data that a restore had replaced", "restore", restore)
	return nil
}

// save turns a held state into a file. A file that exists stays as it is: the restore was then
// replayed, or a crash came before the end of the hold.
func (k *Keeper) save(ctx context.Context, h *store.Held) error {
	if _, exists := k.savedStates()[h.Restore]; exists {
		return h.Remove()
	}
	failpoint.Hit("replaced.before-save")
	saved, err := k.files.save(h.Restore, func(w io.Writer) (snapshot.Header, snapshot.Footer, error) {
		return h.Backup(ctx, backup.WithSpaceCheck(w, func() error {
			_, err := k.local(h.Restore) // a drop need not wait for the whole file
			return cmp.Or(err, k.o.CheckSpace())
		}))
	})
	switch {
	case errors.Is(err, errNotKept):
	case errors.Is(err, store.ErrCorrupt):
		k.o.Logger.Error("the data that a restore has replaced is lost on this node",
			"restore", h.Restore, "error", err)
	case err != nil:
		return err
	default:
		k.mu.Lock()
		k.saved[h.Restore] = State{Restore: h.Restore, Header: saved.Header, Size: saved.Footer.Size}
		k.mu.Unlock()
		k.o.Logger.Info("saved the data that a restore has replaced",
			"restore", h.Restore, "keys", saved.Header.Keys, "bytes", saved.Footer.Size)
		failpoint.Hit("replaced.after-save")
	}
	return h.Remove()
}
