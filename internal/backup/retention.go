package backup

import (
	"cmp"
	"context"
	"time"
)

const (
	// pruneInterval is how often retention runs between full backups.
	pruneInterval = time.Hour
	// maxRefusals is the number of failed removals in a row after which retention skips to the next
	// full backup. A store that denies removals, for example by its access policy, would otherwise
	// get one failing request for each of thousands of increments.
	maxRefusals = 10
)

// prune removes the expired backups of the cluster's timeline. newest begins the chain that the
// caller has verified. A failure loses no data, so prune only logs it.
func (r *runner) prune(ctx context.Context, all Catalog, newest Info) {
	r.Store.Sweep(ctx, r.Log)
	err := r.remove(ctx, r.expired(ctx, all, newest))
	if err != nil && ctx.Err() == nil {
		r.Log.Warn("removing old scheduled backups failed; retrying later",
			"destination", r.Store.String(), "error", err)
	}
}

// expired returns the backups before the oldest full backup that stays. Only a full backup that
// this node has verified counts towards Keep: anyone who can write to the store can add a file with
// the name of one.
func (r *runner) expired(ctx context.Context, all Catalog, newest Info) Catalog {
	// A full backup of a stop or of a former leader does not replace the files before it, because
	// the increments after it still continue these.
	fulls := all.where(func(i Info) bool {
		return i.full() && i.continuable() && i.Header.Index <= newest.Header.Index
	})
	for ctx.Err() == nil {
		kept := r.kept(fulls)
		if len(kept) == 0 || kept[0] == all[0] {
			return nil
		}
		bad := r.firstUnverified(ctx, kept)
		if bad.Name == "" {
			return all.unneededBefore(kept[0])
		}
		fulls = fulls.where(func(i Info) bool { return i != bad })
	}
	return nil
}

// firstUnverified returns the first backup that is damaged or cannot be read, or the zero Info.
func (r *runner) firstUnverified(ctx context.Context, fulls Catalog) Info {
	for _, full := range fulls {
		if err := r.verify(ctx, full); err != nil {
			r.Log.Warn("verifying a full backup failed, so it does not count towards backup.keep", "error", err)
			return full
		}
	}
	return Info{}
}

// kept returns the newest full backups that are enough for the retention; nil if all backups must
// stay. At least Keep of them stay, and extra full backups must not shorten the period that they
// cover. For example, seven daily backups reach back six days, so more than seven stay until the
// oldest has that age.
func (r *runner) kept(fulls Catalog) Catalog {
	if r.Keep == 0 {
		return nil
	}
	for first := len(fulls) - r.Keep; first >= 0; first-- {
		age := time.Since(fulls[first].Time())
		oldEnough := int64(age/r.Every) >= int64(r.Keep-1)
		unknownAge := age < -maxSkew
		if oldEnough || unknownAge {
			return fulls[first:]
		}
	}
	return nil
}

// remove removes backups, and returns the first error. It begins with the oldest, and continues
// after a file that the store refuses to remove.
func (r *runner) remove(ctx context.Context, expired Catalog) (first error) {
	refusals := 0
	for _, i := range expired {
		if refusals >= maxRefusals && !i.full() {
			continue
		}
		err := r.Store.Remove(ctx, i.Name)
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
