package backup

import (
	"cmp"
	"context"
	"slices"
	"time"
)

const (
	// pruneInterval is how often retention runs between full backups.
	pruneInterval = time.Hour
	// maxRefusals is the number of failed removals in a row after which retention skips to the next
	// full backup. A bucket with Object Lock may refuse thousands of files for weeks.
	maxRefusals = 10
)

// prune removes the expired backups of the cluster's timeline. The caller has verified the newest
// chain. A failure loses no data, so prune only logs it.
func (t *turn) prune(ctx context.Context, all Catalog) {
	t.Store.Sweep(ctx, t.Log)
	expired, err := t.expired(ctx, all)
	if err == nil {
		err = t.remove(ctx, expired)
	}
	if err != nil && ctx.Err() == nil {
		t.Log.Warn("removing old scheduled backups failed; retrying later", "destination", t.Store.String(), "error", err)
	}
}

// expired returns the backups before the oldest full backup that stays. Only a full backup that
// this node has verified counts towards Keep: anyone who can write to the store can add a file with
// the name of one.
func (t *turn) expired(ctx context.Context, all Catalog) (Catalog, error) {
	fulls := all.where(Info.full)
	for {
		kept := t.kept(fulls)
		if len(kept) == 0 || kept[0] == all[0] {
			return nil, nil
		}
		allGood := true
		for _, full := range kept {
			err := t.verify(ctx, full)
			if unusable(err) {
				t.Log.Warn("a full backup cannot be restored, so it does not count towards backup.keep", "error", err)
				fulls = fulls.where(func(i Info) bool { return i != full })
				allGood = false
			} else if err != nil {
				return nil, err
			}
		}
		if allGood {
			return all[:slices.Index(all, kept[0])], nil
		}
	}
}

// kept returns the newest full backups that are enough for the retention; nil if all backups must
// stay. Keep of them stay. Further ones stay until the oldest is as old as it would be at the
// regular interval, so that extra full backups do not shorten the retention.
func (t *turn) kept(fulls Catalog) Catalog {
	if t.Keep == 0 {
		return nil
	}
	for first := len(fulls) - t.Keep; first >= 0; first-- {
		age := time.Since(fulls[first].Time())
		oldEnough := int64(age/t.Every) >= int64(t.Keep-1)
		unknownAge := age < -maxSkew
		if oldEnough || unknownAge {
			return fulls[first:]
		}
	}
	return nil
}

// remove removes backups, and returns the first error. It begins with the oldest, whose locks end
// first, and continues after a file that the store refuses.
func (t *turn) remove(ctx context.Context, expired Catalog) (first error) {
	refusals := 0
	for _, i := range expired {
		if refusals >= maxRefusals && !i.full() {
			continue
		}
		err := t.Store.Remove(ctx, i.Name)
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if err == nil {
			refusals = 0
			continue
		}
		refusals++
		first = cmp.Or(first, error(&fileError{i.Name, err}))
	}
	return first
}
