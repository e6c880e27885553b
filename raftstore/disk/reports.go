package disk

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// muchFaster is the factor by which other disks must be faster than a slow leader's.
const muchFaster = 5

// Report is a voter's response about its disk. The fields are sent in order, big endian.
type Report struct {
	Space Level
	// Latency is the longest of the newest appends, and LastIndex the last entry that they stored.
	Latency   time.Duration
	LastIndex uint64
	// Resigned is set for a while after the voter gave up its leadership because of a slow disk.
	Resigned bool
}

// Reports has the report of each voter.
type Reports map[raft.ServerID]Report

// MajorityFull reports whether fewer than a majority of voters have space for new data, and not
// only because they do not respond.
func (r Reports) MajorityFull() bool {
	count := map[Level]int{}
	for _, have := range r {
		count[have.Space]++
	}
	return count[SpaceForDeletions]+count[NoSpace] > 0 && count[SpaceForAll] <= len(r)/2
}

// fastestFirst returns the voters in the order of their latency.
func (r Reports) fastestFirst() []raft.ServerID {
	return slices.SortedFunc(maps.Keys(r), func(a, b raft.ServerID) int {
		return cmp.Compare(r[a].Latency, r[b].Latency)
	})
}

// MostSpace returns the fastest voter with the most free space: self, unless another one has more.
func (r Reports) MostSpace(self raft.ServerID) raft.ServerID {
	best := self
	for _, id := range r.fastestFirst() {
		if r[id].Space < r[best].Space {
			best = id
		}
	}
	return best
}

// FasterVoter returns the voter that replaces self, a leader whose appends have the latency took;
// self if there is none. The fast voters must be a majority: otherwise the election and every write
// still wait for a slow disk. A voter without the entry at commit has an outdated latency and does
// not count. A voter with less free space would transfer the leadership back.
func (r Reports) FasterVoter(self raft.ServerID, took time.Duration, commit uint64) raft.ServerID {
	fast := slices.DeleteFunc(r.fastestFirst(), func(id raft.ServerID) bool {
		v := r[id]
		keepsUp := v.Space < NoSpace && v.LastIndex >= commit
		isFast := v.Latency < min(took/muchFaster, slowAppend)
		return id == self || !keepsUp || !isFast
	})
	if len(fast) <= len(r)/2 {
		return self
	}
	for _, id := range fast {
		if v := r[id]; !v.Resigned && v.Space <= r[self].Space {
			return id
		}
	}
	return self
}
