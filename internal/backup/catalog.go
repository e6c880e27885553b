package backup

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/neogan74/konsul/internal/snapshot"
)

// origin is the cluster that saved a backup. A copy of a cluster has the same id, and gets its own
// timeline when it finds the backups of the original.
type origin struct {
	cluster  string
	timeline uint32
}

// String returns ID/TIMELINE, the value of --cluster that selects exactly this origin.
func (o origin) String() string { return fmt.Sprintf("%s/%x", o.cluster, o.timeline) }

// state identifies the data that a restore produces. Several backups can lead to the same state,
// such as an increment and the full backup that was made from it.
type state struct {
	origin
	index  uint64
	marker snapshot.Marker
}

func (i Info) origin() origin { return origin{i.Header.ClusterID, i.Header.Timeline} }
func (i Info) state() state   { return state{i.origin(), i.Header.Index, i.Header.Marker} }

// base returns the state that an increment continues.
func (i Info) base() state { return state{i.origin(), i.Header.Since, i.Header.SinceMarker} }

// Catalog is a list of backups, ordered by origin and then from the oldest state to the newest.
// Indexes define the order, because the clocks of leaders differ. A full backup follows the
// increments to the same state.
type Catalog []Info

// newCatalog sorts all in place, and drops the backups that cover no index.
func newCatalog(all []Info) Catalog {
	all = slices.DeleteFunc(all, func(i Info) bool { return i.Header.Since >= i.Header.Index })
	slices.SortFunc(all, func(x, y Info) int {
		a, b := x.Header, y.Header
		return cmp.Or(strings.Compare(a.ClusterID, b.ClusterID), cmp.Compare(a.Timeline, b.Timeline),
			cmp.Compare(a.Index, b.Index), cmp.Compare(b.Since, a.Since), cmp.Compare(a.CreatedAt, b.CreatedAt))
	})
	return all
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

func (c Catalog) has(file Info) bool {
	return slices.ContainsFunc(c, func(i Info) bool { return i.Name == file.Name })
}

func (c Catalog) of(o origin) Catalog {
	return c.where(func(i Info) bool { return i.origin() == o })
}

// until returns the backups that are not after t; all if t is zero.
func (c Catalog) until(t time.Time) Catalog {
	return c.where(func(i Info) bool { return t.IsZero() || !i.Time().After(t) })
}

// reachableStates has the states that a complete chain leads to, each with the last backup of that
// chain.
type reachableStates map[state]Info

// reachable returns the states that a restore from c can reach. If a full backup and an increment
// lead to the same state, it chooses the full backup, which comes later in c.
func (c Catalog) reachable() reachableStates {
	reached := make(reachableStates, len(c))
	for _, i := range c {
		_, continues := reached[i.base()]
		if i.full() || continues {
			reached[i.state()] = i
		}
	}
	return reached
}

// chain returns a full backup and the increments that lead from it to a state; nil if there is no
// such chain.
func (r reachableStates) chain(to state) Catalog {
	last, found := r[to]
	if !found {
		return nil
	}
	chain := Catalog{last}
	for !chain.Last().full() {
		chain = append(chain, r[chain.Last().base()])
	}
	slices.Reverse(chain)
	return chain
}

// unneededBefore returns the backups before a full one that no later backup needs. Usually these
// are all of them, but two leaders may each have begun a chain.
func (c Catalog) unneededBefore(full Info) Catalog {
	end := slices.Index(c, full)
	reached := c.reachable()
	needed := map[Info]bool{}
	for at, i := range slices.Backward(c) {
		stays := at >= end || needed[i]
		if stays && !i.full() {
			needed[reached[i.base()]] = true
		}
	}
	return c[:end].where(func(i Info) bool { return !needed[i] })
}

// forked returns the backups of one origin from the first sign that two copies of the cluster have
// saved them; nil if one cluster can have saved them all.
func (c Catalog) forked() Catalog {
	for at := 1; at < len(c); at++ {
		marker := c[at].Header.Marker
		if c[at-1].Header.Marker.MayPrecede(marker) {
			continue
		}
		first := slices.IndexFunc(c, func(i Info) bool { return !i.Header.Marker.MayPrecede(marker) })
		return c[first:]
	}
	return nil
}

// Range is a full backup and the increments after it. A restore can reach each of their states.
type Range struct {
	ClusterID string `json:"cluster_id"`
	// Timeline is set if copies of the cluster have saved backups, too. It tells them apart.
	Timeline   string    `json:"timeline,omitempty"`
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
	copied := map[string]bool{}
	for _, i := range c {
		if i.Header.Timeline != 0 {
			copied[i.Header.ClusterID] = true
		}
	}
	reached := c.reachable()
	ranges := []Range{}
	var r *Range
	for at, i := range c {
		_, continues := reached[i.base()]
		broken := !i.full() && !continues
		newOrigin := at == 0 || i.origin() != c[at-1].origin()
		if newOrigin || i.full() || broken != r.Broken {
			ranges = append(ranges, Range{
				ClusterID: i.Header.ClusterID,
				From:      i.Time(),
				FromIndex: i.Header.Index,
				Broken:    broken,
			})
			r = &ranges[len(ranges)-1]
			if copied[r.ClusterID] {
				r.Timeline = fmt.Sprintf("%x", i.Header.Timeline)
			}
		}
		r.To = i.Time()
		r.ToIndex = i.Header.Index
		r.SizeBytes += i.Size
		if !i.full() {
			r.Increments++
		}
	}
	slices.SortStableFunc(ranges, func(a, b Range) int { return a.From.Compare(b.From) })
	return ranges
}
