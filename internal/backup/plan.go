package backup

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
)

// ErrSeveralClusters means that the operator must choose the cluster to restore.
var ErrSeveralClusters = errors.New("the source has backups of several clusters: " +
	"choose one from the column CLUSTER with --cluster; the newest may be only a trial restore or a copy")

// Plan returns the chain to the newest state of a cluster that is not after until. A zero until is
// no limit. cluster is an id or ID/TIMELINE, and may be empty if c has only one cluster.
//
// Plan never guesses. If a backup is missing, it does not return a shorter chain: the error names
// the time that a restore can reach. Errors: ErrNotFound, ErrSeveralClusters.
func (c Catalog) Plan(cluster string, until time.Time) (Catalog, error) {
	c, err := c.ofCluster(cluster)
	if err != nil {
		return nil, err
	}
	target, err := c.target(until)
	if err != nil {
		return nil, err
	}
	chain := c.reachable().chain(target.state())
	next := slices.Index(c, target) + 1
	// The time of a missing backup right after the target is unknown: it may be before until.
	gap := next < len(c) && c[next].Header.Since > target.Header.Index && until.After(target.Time())
	if chain == nil || gap {
		upToTarget := c[:next] // none of them is known to be damaged
		return nil, fmt.Errorf("%w; %s", errMissing, upToTarget.advice(upToTarget))
	}
	return chain, nil
}

// ofCluster returns the backups of the one origin that a value of --cluster selects.
func (c Catalog) ofCluster(cluster string) (Catalog, error) {
	if len(c) == 0 {
		return nil, fmt.Errorf("%w: the source has none; compare it with backup.destination", ErrNotFound)
	}
	if cluster != "" {
		c = c.where(func(i Info) bool { return cluster == i.Header.ClusterID || cluster == i.origin().String() })
	}
	switch {
	case len(c) == 0:
		return nil, fmt.Errorf("%w: the source has none of cluster %q; `konsul backup list SOURCE` shows its clusters",
			ErrNotFound, cluster)
	case c[0].origin() != c.Last().origin():
		return nil, ErrSeveralClusters
	}
	return c, nil
}

// target returns the newest backup of one origin that is not after until. Where two copies of a
// cluster have shared a timeline, neither has the newest state, so until must be the exact time of
// a backup.
func (c Catalog) target(until time.Time) (Info, error) {
	candidates := c.until(until)
	if len(candidates) == 0 {
		return Info{}, fmt.Errorf("%w: the oldest backup is from %s; give a later --until",
			ErrNotFound, c.Ranges()[0].From.Format(TimeLayout))
	}
	disputed := c.forked().until(until)
	if len(disputed) == 0 {
		return candidates.Last(), nil
	}
	exact := candidates.where(func(i Info) bool { return i.Time().Equal(until) })
	if len(exact) > 0 {
		return exact.Last(), nil
	}
	return Info{}, fmt.Errorf("two copies of cluster %s have saved different data in this source: "+
		"choose the last backup of one copy with %s",
		c[0].Header.ClusterID, disputed.describeEnds())
}

// maxEnds bounds the choices in an error.
const maxEnds = 8

// describeEnds lists the values of --until for the states that no increment continues.
func (c Catalog) describeEnds() string {
	skip := map[state]bool{}
	var ends []string
	for _, i := range slices.Backward(c) {
		if !skip[i.state()] && len(ends) < maxEnds {
			ends = append(ends, fmt.Sprintf("--until %s (index %d)", i.Time().Format(TimeLayout), i.Header.Index))
		}
		skip[i.state()] = true
		skip[i.base()] = true
	}
	return strings.Join(ends, " or ")
}

// advice names the latest --until for which Plan on c selects a complete chain of intact backups.
func (c Catalog) advice(intact Catalog) string {
	reached := intact.reachable()
	for _, i := range slices.Backward(intact) {
		_, complete := reached[i.state()]
		if complete && c.until(i.Time()).Last().state() == i.state() {
			return fmt.Sprintf("--until %s restores index %d, the last state before it",
				i.Time().Format(TimeLayout), i.Header.Index)
		}
	}
	return "no earlier state can be restored"
}
