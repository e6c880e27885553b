package backup

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"
)

const (
	// lastTimeout bounds SaveLast, which delays the stop of a node.
	lastTimeout = 5 * time.Second
	// forwardedTimeout is the part of it in which the writes of other nodes must end.
	forwardedTimeout = 2 * time.Second
	// leaderTimeout is the part of it in which a leader must respond.
	leaderTimeout = time.Second
	// readTimeout is the part of it in which the files of the chain are read.
	readTimeout = time.Second
)

// SaveLast saves the writes that this node has applied and the store lacks, so that a clean stop of
// the cluster loses none. It then checks their chain, and replaces a broken one by a full backup.
// Call it after Run has returned and the node has responded to its last client. From the call on,
// the node refuses the writes that other nodes forward. SaveLast returns within five seconds, and
// does nothing if the schedule has no increments.
//
// Every node calls it, whether it saves the backups or not: when all nodes stop, none knows whether
// it is the last one. mayBegin allows the first backup in the store. Leave it false on a node that
// never runs the schedule, because its directory may be a local one that no retention cleans.
func (s *Schedule) SaveLast(ctx context.Context, mayBegin bool) error {
	if s.Every == 0 || s.Increment == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lastTimeout)
	defer cancel()
	// If a forwarded write does not end in time, the earlier writes are still worth saving.
	unfinished := s.endForwardedWrites(ctx)
	done := make(chan error, 1)
	go func() { done <- s.saveLast(ctx, mayBegin) }()
	select {
	case err := <-done:
		return errors.Join(err, unfinished)
	case <-ctx.Done(): // a write to a network file system cannot be cancelled
		return fmt.Errorf("it was not saved and checked in %s within %v", s.Store, lastTimeout)
	}
}

// endForwardedWrites makes sure that this node, as the leader, acknowledges no write after its last
// backup. The follower that forwarded such a write may stop before it has applied it.
func (s *Schedule) endForwardedWrites(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, forwardedTimeout)
	defer cancel()
	return s.Node.RefuseForwardedWrites(ctx)
}

func (s *Schedule) saveLast(ctx context.Context, mayBegin bool) error {
	at, err := s.Node.BackupPosition(ctx, true)
	if err != nil {
		return err
	}
	recent, err := s.listRecent(ctx, at.origin(), func(c Catalog) bool {
		return slices.ContainsFunc(c, Info.continuable)
	})
	if err != nil || (len(recent) == 0 && !mayBegin) {
		return err
	}
	since, needed, err := s.planLast(ctx, recent)
	if err != nil {
		return err
	}
	relied := recent.Last() // a restore of the last writes needs its chain
	if needed {
		saved, err := s.saveAtStop(ctx, since)
		if err != nil || saved.full() {
			return err
		}
		relied = saved
	}
	if relied.Name == "" {
		return nil
	}
	broken := s.checkAtStop(ctx, relied)
	if !unusable(broken) {
		return broken
	}
	s.Log.Error("the newest chain of backups cannot be restored: saving a full backup before the stop",
		"destination", s.Store.String(), "error", broken)
	saved, err := s.saveAtStop(ctx, 0)
	if err == nil && saved.Header.Index < relied.Header.Index {
		return fmt.Errorf("this node lacks the newest writes of the broken chain: %w", broken)
	}
	return err
}

func (s *Schedule) saveAtStop(ctx context.Context, since uint64) (Info, error) {
	saved, err := s.saveNewest(ctx, Options{Since: since, Stale: true})
	if err == nil {
		s.Log.Info("last backup saved before the stop",
			"destination", s.Store.String(), "name", saved.Name, "index", saved.Header.Index)
	}
	return saved, err
}

// checkAtStop returns the error that a restore of last would get. It finds every missing file. It
// reads the files that the schedule has not verified, and logs it if readTimeout is too short.
func (s *Schedule) checkAtStop(ctx context.Context, last Info) error {
	chainIn := func(c Catalog) Catalog {
		if !c.has(last) { // a new file may be absent from a listing
			c = newCatalog(append(slices.Clone(c), last))
		}
		return c.reachable().chain(last.state())
	}
	recent, err := s.listRecent(ctx, last.origin(), func(c Catalog) bool { return chainIn(c) != nil })
	if err != nil {
		return fmt.Errorf("checking the chain: %w", err)
	}
	chain := chainIn(recent)
	if chain == nil {
		return errMissing
	}
	ctx, cancel := context.WithTimeout(ctx, readTimeout)
	defer cancel()
	unread := 0
	for _, i := range slices.Backward(chain) { // the schedule has had the least time for the newest
		var known verification
		s.locked(func() { known = s.verified[i] })
		err := known.err
		if known.at.IsZero() {
			err = ctx.Err()
			if err == nil {
				err = s.read(ctx, i)
			}
		}
		if unusable(err) {
			return &fileError{i.Name, err}
		}
		if err != nil {
			unread++
		}
	}
	if unread > 0 {
		s.Log.Warn("the newest chain of backups has all its files, but this stop could not read them all: "+
			"run `konsul backup verify` before you delete the cluster's disks", "unread", unread)
	}
	return nil
}

// planLast decides whether the node has writes that the recent backups lack. since is the start of
// the increment, or 0 if only a full backup can save them.
func (s *Schedule) planLast(ctx context.Context, recent Catalog) (since uint64, needed bool, err error) {
	// Without a majority the node saves the entries that it has applied. They are all committed.
	withLeader, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	at, err := s.Node.BackupPosition(withLeader, false)
	mayLag := err != nil
	if mayLag {
		at, err = s.Node.BackupPosition(ctx, true)
	}
	last := recent.Last()
	if err != nil || (mayLag && last.Header.Index > at.Index) {
		return 0, false, err
	}
	if last.origin() != at.origin() { // there is none, or a timeline has just begun
		return 0, true, nil
	}
	foreign, err := s.isForeign(last, at)
	if err != nil {
		return 0, false, err
	}
	if foreign {
		return 0, true, s.beginTimeline(ctx)
	}
	base := recent.where(Info.continuable).Last()
	if base.Header.Index >= at.Oldest {
		since = base.Header.Index
	}
	return since, last.Header.Index < at.Changed, nil
}

// listRecent returns the newest backups of an origin, until they are enough or there are no more. A
// listing of all backups can take longer than a stop. Their names begin with their times, so
// listRecent first tries the last two hours and the last two days.
func (s *Schedule) listRecent(ctx context.Context, o origin, enough func(Catalog) bool) (Catalog, error) {
	now := time.Now().UTC()
	var recent Catalog
	for _, period := range []string{
		now.Format(scheduledHour), now.Add(-time.Hour).Format(scheduledHour),
		now.Format(scheduledDay), now.AddDate(0, 0, -1).Format(scheduledDay), "",
	} {
		files, _, err := listNames(ctx, s.Store, clusterPrefix(o.cluster)+period)
		if err != nil {
			return nil, err
		}
		recent = newCatalog(append(recent, files...)).of(o)
		if enough(recent) {
			break
		}
	}
	return recent, nil
}
