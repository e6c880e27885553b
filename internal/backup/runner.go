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

// The tasks of a runner run concurrently, so that neither a full backup nor retention delays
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

// runner runs the schedule for as long as this node is the one that saves the backups. It loads its
// state from the store, so it continues where another node or process has stopped.
type runner struct {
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

func newRunner(s *Schedule, end func()) *runner {
	r := &runner{Schedule: s, end: end, extending: semaphore.NewWeighted(1)}
	for task := range r.wake {
		r.wake[task] = make(chan struct{}, 1)
	}
	return r
}

func (r *runner) run(ctx context.Context) {
	if !r.retry(ctx, checkTask, r.load) {
		return
	}
	var wg sync.WaitGroup
	if r.Increment > 0 {
		wg.Go(func() { r.repeat(ctx, incrementTask, r.Increment, r.saveChanges) })
	}
	wg.Go(func() { r.repeat(ctx, fullTask, r.checkInterval(), r.saveFull) })
	r.repeat(ctx, checkTask, r.checkInterval(), r.check)
	wg.Wait()
}

// checkInterval is how often a runner checks the store, and whether a full backup is due. It is a
// minute with the default options.
func (r *runner) checkInterval() time.Duration {
	interval := min(r.Every/10, time.Minute)
	if r.Increment > 0 {
		return min(interval, 6*r.Increment)
	}
	return interval
}

// repeat runs a task at once, after each interval, and when it is triggered.
func (r *runner) repeat(ctx context.Context, task int, interval time.Duration, step func(context.Context) error) {
	tick := time.NewTicker(interval)
	defer tick.Stop()
	for r.retry(ctx, task, step) {
		select {
		case <-tick.C:
		case <-r.wake[task]:
		case <-ctx.Done():
			return
		}
	}
}

func (r *runner) trigger(task int) {
	select {
	case r.wake[task] <- struct{}{}:
	default:
	}
}

// retry calls step until it succeeds, with pauses that double. It returns false if ctx has ended.
func (r *runner) retry(ctx context.Context, task int, step func(context.Context) error) bool {
	var logged time.Time
	pauses := sleep.Backoff{First: time.Second}
	for {
		err := step(ctx)
		if ctx.Err() != nil {
			return false
		}
		r.locked(func() { r.errs[task] = err })
		switch {
		case err == nil:
			return true
		case errors.As(err, new(costlyError)):
			pauses.Limit = min(maxCostlyPause, r.Every)
		default:
			pauses.Limit = maxPause
		}
		pause := pauses.Next()
		if time.Since(logged) >= time.Minute {
			logged = time.Now()
			r.Log.Error("a scheduled backup failed; retrying", "in", pause, "error", err)
		}
		if sleep.For(ctx, pause) != nil {
			return false
		}
	}
}

func (r *runner) newest() (full, tip Info) {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.full, r.tip
}

// list returns the backups of the cluster's timeline whose times begin with period. shared reports
// that a copy of the cluster has saved some of them.
func (r *runner) list(ctx context.Context, period string) (all Catalog, shared bool, err error) {
	files, _, err := listNames(ctx, r.Store, clusterPrefix(r.origin.cluster)+period)
	if err != nil {
		return nil, false, err
	}
	all = newCatalog(files).of(r.origin)
	if len(all) == 0 {
		return nil, false, nil
	}
	// The position is read after the listing, so none of this cluster's backups is ahead of it.
	at, err := r.Node.BackupPosition(ctx, false)
	if err != nil {
		return nil, false, err
	}
	foreign, err := r.isForeign(all.Last(), at)
	return all, foreign || all.forked() != nil, err
}

// isForeign reports whether a backup with this cluster's id has a state that the cluster has never
// had. Then a copy of the cluster has saved it, or the disks were rolled back since.
func (s *Schedule) isForeign(i Info, at Position) (bool, error) {
	h := i.Header
	if h.Index > at.Index || !h.Marker.MayPrecede(at.Marker) {
		return true, nil
	}
	if h.Index < at.Oldest { // the state is gone, so no increment can continue the backup anyway
		return false, nil
	}
	marker, err := s.Node.BackupMarkerAt(h.Index)
	return marker != h.Marker, err
}

// load finds the chain to continue. If there is none, tip stays zero.
func (r *runner) load(ctx context.Context) error {
	at, err := r.Node.BackupPosition(ctx, false)
	if err != nil {
		return err
	}
	r.origin = at.origin()
	r.locked(func() { r.status.Timeline = at.Timeline })
	all, shared, err := r.list(ctx, "")
	if err != nil {
		return err
	}
	if shared {
		return r.leaveTimeline(ctx)
	}
	all = all.where(Info.continuable)
	if len(all) == 0 {
		r.locked(func() { r.status.LastFull, r.status.RecoveryPoint = time.Time{}, time.Time{} })
		return nil
	}
	chain := all.reachable().chain(all.Last().state())
	if chain == nil {
		r.abandonChain(errMissing)
		return nil
	}
	r.locked(func() {
		r.full = chain[0]
		r.tip = chain.Last()
		r.status.LastFull = r.full.Time()
		r.status.RecoveryPoint = r.tip.Time()
	})
	return nil
}

// leaveTimeline ends the runner, so that the next one begins a chain in a new timeline.
func (r *runner) leaveTimeline(ctx context.Context) error {
	err := r.beginTimeline(ctx)
	if err == nil {
		r.end()
	}
	return err
}

// beginTimeline separates the next backups from those of a copy of the cluster.
func (s *Schedule) beginTimeline(ctx context.Context) error {
	if err := s.Node.BeginTimeline(ctx); err != nil {
		return fmt.Errorf("beginning a timeline, because %s has backups of a copy of this cluster: %w", s.Store, err)
	}
	s.Log.Warn("the destination has backups with this cluster's id but other data, "+
		"from a copy of the cluster or from before a rollback of its disks: "+
		"they stay, and a new timeline begins; give each copy its own backup.destination",
		"destination", s.Store.String())
	return nil
}

// saveFull saves a full backup if one is due, or if increments have no backup to continue.
func (r *runner) saveFull(ctx context.Context) error {
	full, tip := r.newest()
	age := time.Since(full.Time())
	due := full.Name != "" && (age >= r.Every || age < -maxSkew)
	var extra bool
	r.locked(func() { extra = !due && !r.dropped })
	switch {
	case due && tip.Name != "" && r.Increment > 0:
		return r.saveFullInChain(ctx)
	case due: // it begins a chain, and the limit on extra backups does not apply
	case tip.Name != "":
		return nil
	case extra && r.extra.Tokens() < 1:
		return errors.New("the chain breaks repeatedly, so a new one begins only once an hour: " +
			"check the free space, persistence.history_share, and that the destination keeps its files")
	}
	if err := r.awaitIncrement(ctx); err != nil {
		return err
	}
	saved, err := r.saveNewest(ctx, Options{})
	if err != nil {
		return err
	}
	if extra {
		r.extra.Allow() // only a backup that was saved counts towards the limit
	}
	r.locked(func() {
		r.full = saved
		r.tip = saved
		r.broken = nil
		r.dropped = false
		r.status.RecoveryPoint = saved.Time()
	})
	r.fullSaved(saved)
	return nil
}

// awaitIncrement waits for the increment in progress. That of an abandoned chain must be older than
// the new chain, or a restore of the newest state would choose it.
func (r *runner) awaitIncrement(ctx context.Context) error {
	if err := r.extending.Acquire(ctx, 1); err != nil {
		return err
	}
	r.extending.Release(1)
	return nil
}

// saveFullInChain saves an increment, and then a full backup of the same state. Later increments
// continue both. So they do not wait for the long upload, and if the full backup is ever damaged,
// the previous one leads to the same states.
func (r *runner) saveFullInChain(ctx context.Context) error {
	release, err := r.Node.Hold()
	if err != nil {
		return err
	}
	defer release()
	tip, err := r.saveIncrement(ctx, true)
	if err != nil || tip.Name == "" {
		return err
	}
	saved, err := r.saveAsFull(ctx, tip)
	if err != nil {
		return err
	}
	r.locked(func() { r.full = saved })
	r.fullSaved(saved)
	return nil
}

// fullSaved reports a full backup, and has it verified.
func (r *runner) fullSaved(saved Info) {
	r.locked(func() { r.status.LastFull = saved.Time() })
	r.Log.Info("scheduled backup saved", "destination", r.Store.String(), "name", saved.Name,
		"index", saved.Header.Index, "bytes", saved.Size, "took", time.Since(saved.Time()))
	r.trigger(checkTask)
}

// saveChanges saves an increment if data has changed.
func (r *runner) saveChanges(ctx context.Context) error {
	_, err := r.saveIncrement(ctx, false)
	return err
}

// saveIncrement saves the changes since the tip, and returns the new tip. It returns the zero Info
// if a new chain must begin. Unless always is set, it saves nothing while no data has changed.
func (r *runner) saveIncrement(ctx context.Context, always bool) (Info, error) {
	if err := r.extending.Acquire(ctx, 1); err != nil {
		return Info{}, err
	}
	defer r.extending.Release(1)
	_, tip := r.newest()
	if tip.Name == "" {
		return Info{}, nil
	}
	point := time.Now()
	at, err := r.Node.BackupPosition(ctx, false)
	if err != nil {
		return Info{}, err
	}
	next := tip
	switch {
	case at.origin() != r.origin: // another member has begun a timeline
		r.end()
		return Info{}, nil
	case tip.Header.Index < at.Oldest:
		r.Log.Info("the history does not reach back to the newest backup: a new chain begins",
			"oldest_index", at.Oldest)
		r.locked(func() {
			r.tip = Info{}
			r.dropped = tip.Header.Index < at.Dropped
		})
		r.trigger(fullTask)
		return Info{}, nil
	case always || tip.Header.Index < at.Changed:
		next, err = r.saveNewest(ctx, Options{Since: tip.Header.Index})
		if err != nil {
			return Info{}, err
		}
		point = next.Time() // so that a restore until the recovery point includes this file
		r.Log.Debug("scheduled increment saved", "name", next.Name, "bytes", next.Size)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.tip != tip { // the check has abandoned the chain meanwhile
		return Info{}, nil
	}
	r.tip = next
	r.status.RecoveryPoint = point
	return next, nil
}
