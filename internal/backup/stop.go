package backup

import (
	"context"
	"fmt"
	"slices"
	"time"
)

const (
	// lastTimeout bounds SaveLast, which delays the stop of a node.
	lastTimeout = 5 * time.Second
	// leaderTimeout is the part of it in which a leader must respond.
	leaderTimeout = time.Second
)

// SaveLast saves the writes that the store lacks, so that a clean stop of the cluster loses none.
// Call it after Run has returned and the node has responded to its last request. It returns within
// five seconds, and does nothing if the schedule has no increments.
//
// Every node that may save backups calls it, whether it leads or not: when all nodes stop, the
// leadership moves or ends, and no node knows whether it is the last one.
func (s *Schedule) SaveLast(ctx context.Context) error {
	if s.Every == 0 || s.Increment == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, lastTimeout)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- s.saveLast(ctx) }()
	select {
	case err := <-done:
		return err
	case <-ctx.Done(): // a write to a network file system cannot be cancelled
		return fmt.Errorf("%s has not received it within %v", s.Store, lastTimeout)
	}
}

func (s *Schedule) saveLast(ctx context.Context) error {
	// Without a majority the node saves the entries that it has applied. They are all committed.
	withLeader, cancel := context.WithTimeout(ctx, leaderTimeout)
	defer cancel()
	at, err := s.Node.BackupPosition(withLeader, false)
	if err != nil {
		at, err = s.Node.BackupPosition(ctx, true)
	}
	if err != nil {
		return err
	}
	recent, err := s.listRecent(ctx, at.origin())
	if err != nil {
		return err
	}
	if recent.Last().Header.Index >= at.Changed {
		return nil
	}
	o := Options{Stale: true}
	base := recent.where(Info.continuable).Last()
	if base.Name != "" { // otherwise only a full backup helps
		o.Since, err = s.startOfIncrement(base, at)
		if err != nil {
			return err
		}
	}
	saved, err := s.saveNewest(ctx, o)
	if err != nil {
		return err
	}
	s.Log.Info("last backup saved before the stop", "destination", s.Store.String(), "name", saved.Name, "index", saved.Header.Index)
	return nil
}

// startOfIncrement returns the index of base, or 0 if the history does not reach back to it.
func (s *Schedule) startOfIncrement(base Info, at Position) (uint64, error) {
	foreign, err := s.isForeign(base, at)
	switch {
	case err != nil:
		return 0, err
	case foreign:
		return 0, fmt.Errorf("a copy of this cluster has saved %s: give each copy its own backup.destination", base.Name)
	case base.Header.Index < at.Oldest:
		return 0, nil
	}
	return base.Header.Index, nil
}

// listRecent returns the newest backups of an origin, at least back to one that an increment may
// continue. A listing of all backups can take longer than a stop. Their names begin with their
// times, so listRecent first tries this hour, the previous hour and this day.
func (s *Schedule) listRecent(ctx context.Context, o origin) (Catalog, error) {
	now := time.Now().UTC()
	var recent Catalog
	for _, period := range []string{now.Format(scheduledHour), now.Add(-time.Hour).Format(scheduledHour), now.Format(scheduledDay), ""} {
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
