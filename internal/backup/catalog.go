package backup

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// Catalog is a list of backups, ordered by cluster and then from the oldest state to the newest.
// Indexes define the order, because the clocks of leaders differ.
type Catalog []Info

// newCatalog sorts all in place, and drops the backups that cover no index.
func newCatalog(all []Info) Catalog {
	all = slices.DeleteFunc(all, func(i Info) bool { return i.Header.Since >= i.Header.Index })
	slices.SortFunc(all, func(a, b Info) int {
		return cmp.Or(strings.Compare(a.Header.ClusterID, b.Header.ClusterID), compareStates(a, b),
			cmp.Compare(b.Header.Since, a.Header.Since), cmp.Compare(a.Header.CreatedAt, b.Header.CreatedAt))
	})
	return all
}

// compareStates orders two backups of one cluster by timeline, and then by index.
func compareStates(a, b Info) int {
	return cmp.Or(cmp.Compare(a.timeline, b.timeline), cmp.Compare(a.Header.Index, b.Header.Index))
}

// follows reports whether i has all changes after a backup that precedes it in a Catalog.
func (i Info) follows(before Info) bool {
	return i.Header.ClusterID == before.Header.ClusterID && i.timeline == before.timeline && i.Header.Since <= before.Header.Index
}

// Last returns the last backup; the zero Info if there is none.
func (c Catalog) Last() Info {
	if len(c) == 0 {
		return Info{}
	}
	return c[len(c)-1]
}

// Size returns the bytes of all backups.
func (c Catalog) Size() (n int64) {
	for _, i := range c {
		n += i.Size
	}
	return n
}

func (c Catalog) where(keep func(Info) bool) Catalog {
	return slices.DeleteFunc(slices.Clone(c), func(i Info) bool { return !keep(i) })
}

func (c Catalog) of(cluster string) Catalog {
	return c.where(func(i Info) bool { return i.Header.ClusterID == cluster })
}

// until returns the backups that are not after t; all if t is zero.
func (c Catalog) until(t time.Time) Catalog {
	return c.where(func(i Info) bool { return t.IsZero() || !i.Time().After(t) })
}

// restorable returns the backups that are the end of a complete chain.
func (c Catalog) restorable() (ok Catalog) {
	for _, i := range c {
		if i.full() || i.follows(ok.Last()) {
			ok = append(ok, i)
		}
	}
	return ok
}

// chain returns a full backup and the increments that lead from it to target; nil if there is no
// such chain. It prefers the newest full backup and skips increments that a later one covers.
func (c Catalog) chain(target Info) Catalog {
	c = c.restorable()
	at := slices.Index(c, target)
	if at < 0 {
		return nil
	}
	chain := Catalog{target}
	for !c[at].full() {
		for at > 0 && !c[at].full() && chain.Last().follows(c[at-1]) {
			at--
		}
		chain = append(chain, c[at])
	}
	slices.Reverse(chain)
	return chain
}

// expired returns the backups of one cluster that retention removes: all before the oldest full
// backup that stays. keep full backups stay, or all if keep is 0. Further ones stay until the
// oldest is as old as keep backups at the regular interval would be, so that extra full backups do
// not shorten the retention.
func (c Catalog) expired(keep int, every time.Duration) Catalog {
	fulls := 0
	for at, i := range slices.Backward(c) {
		if !i.full() || keep == 0 {
			continue
		}
		fulls++
		// The age of a backup from the future is unknown.
		if age := time.Since(i.Time()); fulls >= keep && (int64(age/every) >= int64(keep-1) || age < -maxSkew) {
			return c[:at]
		}
	}
	return nil
}

// Range is a full backup and the increments after it. A restore can reach each of their states.
type Range struct {
	ClusterID  string    `json:"cluster_id"`
	From       time.Time `json:"from"`
	To         time.Time `json:"to"`
	FromIndex  uint64    `json:"from_index"`
	ToIndex    uint64    `json:"to_index"`
	Increments int       `json:"increments"`
	SizeBytes  int64     `json:"size_bytes"`
	// Broken marks increments that cannot be restored, because a backup before them is missing.
	Broken bool `json:"broken,omitempty"`
}

// Ranges summarizes the backups, the oldest first.
func (c Catalog) Ranges() []Range {
	ranges, ok := []Range{}, c.restorable()
	r := new(Range)
	for _, i := range c {
		broken := len(ok) == 0 || ok[0] != i
		if !broken {
			ok = ok[1:]
		}
		if i.full() || broken != r.Broken || i.Header.ClusterID != r.ClusterID {
			ranges = append(ranges, Range{ClusterID: i.Header.ClusterID, From: i.Time(), FromIndex: i.Header.Index, Broken: broken})
			r = &ranges[len(ranges)-1]
		}
		r.To, r.ToIndex, r.SizeBytes = i.Time(), i.Header.Index, r.SizeBytes+i.Size
		if !i.full() {
			r.Increments++
		}
	}
	slices.SortStableFunc(ranges, func(a, b Range) int { return a.From.Compare(b.From) })
	return ranges
}

// ErrSeveralClusters means that the operator must choose the cluster to restore.
var ErrSeveralClusters = errors.New("the source has backups of several clusters: choose one with --cluster ID")

// Plan returns the chain to the newest state of a cluster that is not after until. A zero until is
// no limit. cluster may be empty if the choice is clear. If a backup is missing, Plan does not
// return a shorter chain: the error names the time that a restore can reach. It also fails if
// indexes and times disagree about the newest state. Errors: ErrNotFound, ErrSeveralClusters.
func (c Catalog) Plan(cluster string, until time.Time) (Catalog, error) {
	if cluster != "" {
		c = c.of(cluster)
	}
	candidates := c.until(until)
	switch {
	case len(c) == 0 && cluster != "":
		return nil, fmt.Errorf("%w: the source has none of cluster %q", ErrNotFound, cluster)
	case len(c) == 0:
		return nil, fmt.Errorf("%w: the source has none; compare it with backup.destination", ErrNotFound)
	case len(candidates) == 0:
		return nil, fmt.Errorf("%w: the oldest backup is from %s; give a later --until", ErrNotFound, c.Ranges()[0].From.Format(TimeLayout))
	}
	highest := slices.MaxFunc(candidates, func(a, b Info) int { return cmp.Compare(a.Header.Index, b.Header.Index) })
	own := c.of(highest.Header.ClusterID)
	target := own.until(until).Last()
	if !c.unambiguous(target, own.Last(), until) {
		return nil, ErrSeveralClusters
	}
	if later := own.until(until).outranked(target); later.Name != "" {
		return nil, fmt.Errorf("%s has the highest index, but %s is newer: a copy of the cluster has used this destination, or a clock was wrong. "+
			"--until %s restores the first; to restore the second, move the files with higher indexes away",
			target.Name, later.Name, target.Time().Format(TimeLayout))
	}
	chain, upTo := own.chain(target), slices.Index(own, target)+1
	// The time of a missing backup right after the target is unknown: it may be before until.
	gap := upTo < len(own) && !own[upTo].full() && !own[upTo].follows(target) && until.After(target.Time())
	if chain == nil || gap {
		return nil, fmt.Errorf("%w: a file of the chain is missing; %s", ErrNotFound, own[:upTo].advice(own[:upTo]))
	}
	return chain, nil
}

// outranked returns the last scheduled backup that was made after target although it has an older
// state; the zero Info if there is none.
func (c Catalog) outranked(target Info) Info {
	return c.where(func(i Info) bool { return i.Time().Sub(target.Time()) > maxSkew && i.parseName() }).Last()
}

// unambiguous reports whether every other cluster ended before a restore created the state of
// target, or began after both until and last, the last backup of target's cluster. A restore sets
// the index to the time in microseconds. The index of a cluster that began empty is a time in
// 1970, so such a cluster is never preferred to an earlier one.
func (c Catalog) unambiguous(target, last Info, until time.Time) bool {
	restored := time.UnixMicro(int64(target.Header.Index))
	return !slices.ContainsFunc(c, func(i Info) bool {
		earlier := i.Time().Before(restored) && i.Time().Before(target.Time())
		later := !until.IsZero() && i.Time().After(until) && i.Time().After(last.Time())
		return i.Header.ClusterID != target.Header.ClusterID && !earlier && !later
	})
}

// advice names the latest --until for which Plan on c selects a complete chain of intact backups.
func (c Catalog) advice(intact Catalog) string {
	for _, i := range slices.Backward(intact.restorable()) {
		if c.until(i.Time()).Last() == i {
			return fmt.Sprintf("--until %s restores index %d, the last state before it", i.Time().Format(TimeLayout), i.Header.Index)
		}
	}
	return "no earlier state can be restored"
}
