package backup

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/logformat"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/snapshot"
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
	// listInterval is the interval of complete listings.
	listInterval = time.Hour
	// maxPause bounds the pause after a failure, and maxCostlyPause that after a costlyError.
	maxPause       = 10 * time.Second
	maxCostlyPause = time.Hour
	costlyBytes    = 2 * partSize
)

// costlyError is the failure of a backup after more than costlyBytes. The usual cause is a full
// disk, which each try fills again.
type costlyError struct{ error }

// turn is a period in which this node saves the backups. It loads its state from the store.
type turn struct {
	*Schedule
	cluster  string
	timeline uint64
	end      func()
	wake     [tasks]chan struct{}
	listed   time.Time // when check last listed the store
	pruned   Info      // the newest full backup at that time

	// Schedule.mu guards these.
	full Info // the newest full backup
	tip  Info // the backup that the next increment starts from; zero if a full one is needed
}

func newTurn(s *Schedule, cluster string, end func()) *turn {
	t := &turn{Schedule: s, cluster: cluster, end: end}
	for task := range t.wake {
		t.wake[task] = make(chan struct{}, 1)
	}
	return t
}

func (t *turn) run(ctx context.Context) {
	if !t.retry(ctx, checkTask, t.load) {
		return
	}
	interval := min(t.Every/10, time.Minute)
	var wg sync.WaitGroup
	if t.Increment > 0 {
		interval = min(interval, 6*t.Increment)
		wg.Go(func() { t.repeat(ctx, incrementTask, t.Increment, t.saveIncrement) })
	}
	wg.Go(func() { t.repeat(ctx, fullTask, interval, t.saveFull) })
	t.repeat(ctx, checkTask, interval, t.check)
	wg.Wait()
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

// list returns the backups of the cluster, and then its position: no backup of this cluster's
// history is newer than that.
func (t *turn) list(ctx context.Context) (Catalog, Position, error) {
	all, _, err := listNames(ctx, t.Store, clusterPrefix(t.cluster))
	if err != nil {
		return nil, Position{}, err
	}
	at, err := t.Position(ctx)
	return newCatalog(all).of(t.cluster), at, err
}

func (t *turn) newest() (full, tip Info) {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.full, t.tip
}

// load finds the chain to continue. If there is none, tip stays zero.
func (t *turn) load(ctx context.Context) error {
	all, at, err := t.list(ctx)
	if err != nil {
		return err
	}
	last := all.Last()
	t.timeline = last.timeline
	all = all.where(func(i Info) bool { return i.timeline == t.timeline }).restorable()
	switch {
	case last.Header.Index > at.Index:
		t.Log.Warn("the cluster is behind its newest backup, so its disks were reset or a copy of it uses the same destination: a new chain begins",
			"backup", last.Name, "index", at.Index)
		all, t.timeline = nil, t.timeline+1
	case len(all) > 0 && t.Increment > 0 && !slices.Contains(at.Marked, last.Header.Index):
		// After a reset of its disks the cluster may have passed that index with other writes.
		t.Log.Info("the newest backup in the destination is not the last one of this cluster: a new chain begins", "backup", last.Name)
		all = nil
	}
	if len(all) == 0 {
		t.locked(func() { t.status = Status{} })
		return nil
	}
	full, tip := all.where(Info.full).Last(), all.Last()
	for _, i := range []Info{full, tip} {
		err := t.usable(ctx, i.Name)
		if damaged(err) || errors.Is(err, encryption.ErrNoKey) || errors.Is(err, encryption.ErrWrongKey) ||
			errors.Is(err, snapshot.ErrTooNew) || errors.Is(err, logformat.ErrTooOld) {
			t.Log.Warn("this node cannot use a backup of the newest chain: a new chain begins", "backup", i.Name, "error", err)
			return nil
		}
		if err != nil {
			return &fileError{i.Name, err}
		}
	}
	t.locked(func() {
		t.full, t.tip = full, tip
		t.status = Status{LastFull: full.Time(), RecoveryPoint: tip.Time()}
	})
	return nil
}

// usable returns the error that a restore with this node's keys would get from a file's header.
func (t *turn) usable(ctx context.Context, name string) error {
	f, err := t.Store.Open(ctx, name)
	if err != nil {
		return err
	}
	defer f.Close()
	var r io.Reader = f
	if t.Keys != nil {
		if r, err = requireSealed(r); err != nil {
			return err
		}
	}
	_, err = newReader(ctx, r, t.Keys)
	return err
}

// saveFull saves a full backup if one is due, or if increments have no backup to start from.
func (t *turn) saveFull(ctx context.Context) error {
	full, tip := t.newest()
	age := time.Since(full.Time())
	due := full.Name != "" && (age >= t.Every || age < -maxSkew)
	switch {
	case due:
	case tip.Name != "":
		return nil
	case t.extra.Tokens() < 1:
		return errors.New("the chain breaks repeatedly, so a new one begins only once an hour: check the free space, persistence.history_share, and that the destination keeps its files")
	}
	saved, err := t.save(ctx, 0)
	if err != nil {
		return err
	}
	if !due {
		t.extra.Allow()
	}
	t.locked(func() {
		t.full, t.status.LastFull = saved, saved.Time()
		// Otherwise the increments continue without a gap, so that the previous full backup can
		// replace this one in a restore.
		if t.tip.Name == "" || t.Increment == 0 {
			t.tip, t.status.RecoveryPoint = saved, saved.Time()
		}
	})
	t.Log.Info("scheduled backup saved", "destination", t.Store.String(), "name", saved.Name, "index", saved.Header.Index, "bytes", saved.Size, "took", time.Since(saved.Time()))
	t.trigger(checkTask)
	return nil
}

// saveIncrement saves the changes since the tip, if there are any.
func (t *turn) saveIncrement(ctx context.Context) error {
	full, tip := t.newest()
	if tip.Name == "" {
		return nil
	}
	now := time.Now()
	at, err := t.Position(ctx)
	if err != nil {
		return err
	}
	if tip.Header.Index < at.Oldest {
		tip = full
	}
	switch {
	case tip.Header.Index < at.Oldest:
		t.Log.Info("the history does not reach back to the newest backup: a new chain begins", "oldest_index", at.Oldest)
		t.locked(func() { t.tip = Info{} })
		t.trigger(fullTask)
		return nil
	case tip.Header.Index < at.Changed:
		if tip, err = t.save(ctx, tip.Header.Index); err != nil {
			return err
		}
		t.Log.Debug("scheduled increment saved", "name", tip.Name, "bytes", tip.Size)
	}
	t.locked(func() { t.tip, t.status.RecoveryPoint = tip, now })
	return nil
}

var errStalled = fmt.Errorf("the backup made no progress for %v", requestTimeout)

// save streams one backup into the store. The stream pins the history, and a write to a file system
// that hangs cannot be cancelled. So the stream ends without Put if ctx ends or nothing is read.
func (t *turn) save(ctx context.Context, since uint64) (Info, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	stalled := time.AfterFunc(requestTimeout, func() { cancel(errStalled) })
	defer stalled.Stop()
	saved := Info{timeline: t.timeline}
	stream, stop := pipe(func(w io.Writer) error {
		sealed := Seal(w, t.Keys)
		if err := t.Save(ctx, sealed, since, func(h snapshot.Header) { saved.Header = h }); err != nil {
			return err
		}
		return sealed.Close()
	})
	defer stop()
	defer context.AfterFunc(ctx, stop)()
	r := bufio.NewReader(&countingReader{r: stream, n: &saved.Size, progress: func(int64) { stalled.Reset(requestTimeout) }})
	_, err := r.Peek(1) // the header is set before the first byte
	if err == nil {
		saved.Name = saved.scheduledName()
		err = t.Store.Put(ctx, saved.Name, r)
	}
	if err == nil {
		return saved, nil
	}
	if err = cmp.Or(context.Cause(ctx), err); saved.Size > costlyBytes {
		err = costlyError{err}
	}
	return Info{}, err
}

// check ends the turn if the store has lost a part of the newest chain, or has a backup that a
// restore would prefer to it; the next turn repairs that. Usually check looks only for the full
// backup. After a new one, and every listInterval, it lists all backups and applies the retention.
func (t *turn) check(ctx context.Context) error {
	full, tip := t.newest()
	if full.Name == "" {
		return nil
	}
	if full == t.pruned && time.Since(t.listed) < listInterval {
		if found, err := t.Store.List(ctx, full.Name); err != nil || len(found) > 0 {
			return err
		}
	}
	all, at, err := t.list(ctx)
	switch last := all.Last(); {
	case err != nil:
		return err
	case last.timeline > t.timeline || last.timeline == t.timeline && last.Header.Index > at.Index:
		t.Log.Warn("the destination has a backup with this cluster's id that is ahead of the cluster: give copies of the cluster another backup.destination",
			"destination", t.Store.String(), "backup", last.Name)
		t.end()
	case !slices.ContainsFunc(all, func(i Info) bool { return i.Name == full.Name }) || compareStates(all.restorable().Last(), tip) < 0:
		t.Log.Warn("backups of the newest chain are missing from the destination: their data is saved again", "destination", t.Store.String())
		t.end()
	default:
		t.listed, t.pruned = time.Now(), full
		t.prune(ctx, all)
	}
	return nil
}

// prune removes expired backups, the newest first: after an interruption the others still form
// chains.
func (t *turn) prune(ctx context.Context, all Catalog) {
	t.Store.Sweep(ctx, t.Log)
	for _, old := range slices.Backward(all.expired(t.Keep, t.Every)) {
		if err := t.Store.Remove(ctx, old.Name); err != nil {
			t.Log.Warn("removing an old scheduled backup failed; retrying later", "name", old.Name, "error", err)
			return
		}
	}
}
