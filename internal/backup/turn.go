package backup

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/neogan74/konsul/internal/clock/sleep"
)

// The tasks of a turn run concurrently, so that neither a full backup nor retention delays
// increments.
const (
	fullTask = iota
	incrementTask
	checkTask
	tasks
)

const (
	// maxSkew is how far the time of a backup may be in the future and still count.
	maxSkew = time.Minute
	// maxPause bounds the pause after a failure, and maxCostlyPause that after a costlyError.
	maxPause       = 10 * time.Second
	maxCostlyPause = time.Hour
)

// turn is a period in which this node saves the backups. It loads its state from the store.
type turn struct {
	*Schedule
	origin origin
	end    func()
	wake   [tasks]chan struct{}
	// extending is held while an increment is saved, so that only one continues each tip.
	extending *semaphore.Weighted

	// Only the check uses these.
	checked   Info      // the newest full backup at the last complete check
	nextCheck time.Time // when the next complete check is due
	nextPrune time.Time

	// Schedule.mu guards these.
	full Info // the newest full backup
	tip  Info // the backup that the next increment continues; zero if a new chain must begin
	// dropped is set if an operator has ended the chain, so that the next one is no extra backup.
	dropped bool
}

func newTurn(s *Schedule, end func()) *turn {
	t := &turn{Schedule: s, end: end, extending: semaphore.NewWeighted(1)}
	for task := range t.wake {
		t.wake[task] = make(chan struct{}, 1)
	}
	return t
}

func (t *turn) run(ctx context.Context) {
	if !t.retry(ctx, checkTask, t.load) {
		return
	}
	var wg sync.WaitGroup
	if t.Increment > 0 {
		wg.Go(func() { t.repeat(ctx, incrementTask, t.Increment, t.saveChanges) })
	}
	wg.Go(func() { t.repeat(ctx, fullTask, t.checkInterval(), t.saveFull) })
	t.repeat(ctx, checkTask, t.checkInterval(), t.check)
	wg.Wait()
}

// checkInterval is how often a turn checks the store, and whether a full backup is due. It is a
// minute with the default options.
func (t *turn) checkInterval() time.Duration {
	interval := min(t.Every/10, time.Minute)
	if t.Increment > 0 {
		return min(interval, 6*t.Increment)
	}
	return interval
}

// repeat runs a task at once, after each interval, and when it is triggered.
func (t *turn) repeat(ctx context.Context, task int, interval time.Duration, step func(context.Context) error) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for t.retry(ctx, task, step) {
		select {
		case <-tick.C:
		case <-t.wake[task]:
		case <-ctx.Done():
			return
		}
	}
}

func (t *turn) trigger(task int) {
	select {
	case t.wake[task] <- struct{}{}:
	default:
	}
}

// retry calls step until it succeeds, with pauses that double. It returns false if ctx has ended.
func (t *turn) retry(ctx context.Context, task int, step func(context.Context) error) bool {
	var logged time.Time
	for pause := time.Second; ; pause *= 2 {
		err := step(ctx)
		if ctx.Err() != nil {
			return false
		}
		t.locked(func() { t.errs[task] = err })
		switch {
		case err == nil:
			return true
		case errors.As(err, new(costlyError)):
			pause = min(pause, maxCostlyPause, t.Every)
		default:
			pause = min(pause, maxPause)
		}
		if time.Since(logged) >= time.Minute {
			logged = time.Now()
			t.Log.Error("a scheduled backup failed; retrying", "in", pause, "error", err)
		}
		if sleep.For(ctx, pause) != nil {
			return false
		}
	}
}

func (t *turn) newest() (full, tip Info) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.full, t.tip
}

// list returns the backups of the cluster's timeline whose times begin with period. shared reports
// that a copy of the cluster has saved some of them.
func (t *turn) list(ctx context.Context, period string) (all Catalog, shared bool, err error) {
	files, _, err := listNames(ctx, t.Store, clusterPrefix(t.origin.cluster)+period)
	if err != nil {
		return nil, false, err
	}
	all = newCatalog(files).of(t.origin)
	if len(all) == 0 {
		return nil, false, nil
	}
	// The position is read after the listing, so none of this cluster's backups is ahead of it.
	at, err := t.Node.BackupPosition(ctx, false)
	if err != nil {
		return nil, false, err
	}
	foreign, err := t.isForeign(all.Last(), at)
	return all, foreign || all.forked() != nil, err
}

// isForeign reports whether a backup with this cluster's id has a state that the cluster has never
// had. Then a copy of the cluster has saved it, or the disks were rolled back since.
func (s *Schedule) isForeign(i Info, at Position) (bool, error) {
	h := i.Header
	if h.Index > at.Index || !h.Mark.MayPrecede(at.Mark) {
		return true, nil
	}
	if h.Index < at.Oldest { // the state is gone, so no increment can continue the backup anyway
		return false, nil
	}
	mark, err := s.Node.BackupMarkAt(h.Index)
	return mark != h.Mark, err
}

// load finds the chain to continue. If there is none, tip stays zero.
func (t *turn) load(ctx context.Context) error {
	at, err := t.Node.BackupPosition(ctx, false)
	if err != nil {
		return err
	}
	t.origin = at.origin()
	t.locked(func() { t.status.Timeline = at.Timeline })
	all, shared, err := t.list(ctx, "")
	if err != nil {
		return err
	}
	if shared {
		return t.leaveTimeline(ctx)
	}
	all = all.where(Info.continuable)
	if len(all) == 0 {
		t.locked(func() { t.status.LastFull, t.status.RecoveryPoint = time.Time{}, time.Time{} })
		return nil
	}
	chain := all.reachable().chain(all.Last().state())
	if chain == nil {
		t.abandonChain(errMissing)
		return nil
	}
	t.locked(func() {
		t.full = chain[0]
		t.tip = chain.Last()
		t.status.LastFull = t.full.Time()
		t.status.RecoveryPoint = t.tip.Time()
	})
	return nil
}

// leaveTimeline ends the turn, so that the next one begins a chain in a new timeline.
func (t *turn) leaveTimeline(ctx context.Context) error {
	err := t.beginTimeline(ctx)
	if err == nil {
		t.end()
	}
	return err
}

// beginTimeline separates the next backups from those of a copy of the cluster.
func (s *Schedule) beginTimeline(ctx context.Context) error {
	if err := s.Node.BeginTimeline(ctx); err != nil {
		return fmt.Errorf("beginning a timeline, because %s has backups of a copy of this cluster: %w", s.Store, err)
	}
	s.Log.Warn("the destination has backups with this cluster's id but other data, from a copy of the cluster or from before a rollback of its disks: "+
		"they stay, and a new timeline begins; give each copy its own backup.destination", "destination", s.Store.String())
	return nil
}

// saveFull saves a full backup if one is due, or if increments have no backup to continue.
func (t *turn) saveFull(ctx context.Context) error {
	full, tip := t.newest()
	age := time.Since(full.Time())
	due := full.Name != "" && (age >= t.Every || age < -maxSkew)
	var extra bool
	t.locked(func() { extra = !due && !t.dropped })
	switch {
	case due && tip.Name != "" && t.Increment > 0:
		return t.saveFullInChain(ctx)
	case due: // it begins a chain, and the limit on extra backups does not apply
	case tip.Name != "":
		return nil
	case extra && t.extra.Tokens() < 1:
		return errors.New("the chain breaks repeatedly, so a new one begins only once an hour: check the free space, persistence.history_share, and that the destination keeps its files")
	}
	if err := t.awaitIncrement(ctx); err != nil {
		return err
	}
	saved, err := t.saveNewest(ctx, Options{})
	if err != nil {
		return err
	}
	if extra {
		t.extra.Allow() // only a backup that was saved counts towards the limit
	}
	t.locked(func() {
		t.full = saved
		t.tip = saved
		t.broken = nil
		t.dropped = false
		t.status.RecoveryPoint = saved.Time()
	})
	t.fullSaved(saved)
	return nil
}

// awaitIncrement waits for the increment in progress. That of an abandoned chain must be older than
// the new chain, or a restore of the newest state would choose it.
func (t *turn) awaitIncrement(ctx context.Context) error {
	if err := t.extending.Acquire(ctx, 1); err != nil {
		return err
	}
	t.extending.Release(1)
	return nil
}

// saveFullInChain saves an increment, and then a full backup of the same state. Later increments
// continue both. So they do not wait for the long upload, and if the full backup is ever damaged,
// the previous one leads to the same states.
func (t *turn) saveFullInChain(ctx context.Context) error {
	release, err := t.Node.Hold()
	if err != nil {
		return err
	}
	defer release()
	tip, err := t.saveIncrement(ctx, true)
	if err != nil || tip.Name == "" {
		return err
	}
	saved, err := t.saveAsFull(ctx, tip)
	if err != nil {
		return err
	}
	t.locked(func() { t.full = saved })
	t.fullSaved(saved)
	return nil
}

// fullSaved reports a full backup, and has it verified.
func (t *turn) fullSaved(saved Info) {
	t.locked(func() { t.status.LastFull = saved.Time() })
	t.Log.Info("scheduled backup saved", "destination", t.Store.String(), "name", saved.Name, "index", saved.Header.Index, "bytes", saved.Size, "took", time.Since(saved.Time()))
	t.trigger(checkTask)
}

// saveChanges saves an increment if data has changed.
func (t *turn) saveChanges(ctx context.Context) error {
	_, err := t.saveIncrement(ctx, false)
	return err
}

// saveIncrement saves the changes since the tip, and returns the new tip. It returns the zero Info
// if a new chain must begin. Unless always is set, it saves nothing while no data has changed.
func (t *turn) saveIncrement(ctx context.Context, always bool) (Info, error) {
	if err := t.extending.Acquire(ctx, 1); err != nil {
		return Info{}, err
	}
	defer t.extending.Release(1)
	_, tip := t.newest()
	if tip.Name == "" {
		return Info{}, nil
	}
	point := time.Now()
	at, err := t.Node.BackupPosition(ctx, false)
	if err != nil {
		return Info{}, err
	}
	next := tip
	switch {
	case at.origin() != t.origin: // another member has begun a timeline
		t.end()
		return Info{}, nil
	case tip.Header.Index < at.Oldest:
		t.Log.Info("the history does not reach back to the newest backup: a new chain begins", "oldest_index", at.Oldest)
		t.locked(func() {
			t.tip = Info{}
			t.dropped = tip.Header.Index < at.Dropped
		})
		t.trigger(fullTask)
		return Info{}, nil
	case always || tip.Header.Index < at.Changed:
		next, err = t.saveNewest(ctx, Options{Since: tip.Header.Index})
		if err != nil {
			return Info{}, err
		}
		point = next.Time() // so that a restore until the recovery point includes this file
		t.Log.Debug("scheduled increment saved", "name", next.Name, "bytes", next.Size)
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.tip != tip { // the check has abandoned the chain meanwhile
		return Info{}, nil
	}
	t.tip = next
	t.status.RecoveryPoint = point
	return next, nil
}
