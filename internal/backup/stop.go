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
)

// SaveLast saves the writes that this node has applied and the store lacks, so that a clean stop of
// the cluster loses none. Call it after Run has returned and the node has responded to its last
// client. From the call on, the node refuses the writes that other nodes forward. SaveLast returns
// within five seconds, and does nothing if the schedule has no increments.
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
		return fmt.Errorf("%s has not received it within %v", s.Store, lastTimeout)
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
	recent, err := s.listRecent(ctx, at.origin())
	if err != nil || (len(recent) == 0 && !mayBegin) {
		return err
	}
	since, needed, err := s.planLast(ctx, recent)
	if err != nil || !needed {
		return err
	}
	saved, err := s.saveNewest(ctx, Options{Since: since, Stale: true})
	if err != nil {
		return err
	}
	s.Log.Info("last backup saved before the stop",
		"destination", s.Store.String(), "name", saved.Name, "index", saved.Header.Index)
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

// listRecent returns the newest backups of an origin, at least back to one that an increment may
// continue. A listing of all backups can take longer than a stop. Their names begin with their
// times, so listRecent first tries this hour, the previous hour and this day.
func (s *Schedule) listRecent(ctx context.Context, o origin) (Catalog, error) {
	now := time.Now().UTC()
	var recent Catalog
	previousHour := now.Add(-time.Hour)
	periods := []string{now.Format(scheduledHour), previousHour.Format(scheduledHour), now.Format(scheduledDay), ""}
	for _, period := range periods {
		files, _, err := listNames(ctx, s.Store, clusterPrefix(o.cluster)+period)
		if err != nil {
			return nil, err
		}
		recent = newCatalog(append(recent, files...)).of(o)
		if slices.ContainsFunc(recent, Info.continuable) {
			break
		}
	}
	return recent, nil
}
