package snapstore

import (
	"maps"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/internal/disk/filesys"
)

// retainedTimes: the log is retained for followers until it is this many times as large as the
// state. The log may be as large as the state when a follower begins to receive a snapshot. If its
// link is faster than the writes, it misses less than that again until the end. The rest allows for
// the installation. After a longer log, the next snapshot is the faster way for the follower.
const retainedTimes = 3

// minRetainedBytes is the size up to which the log is retained beside a small state.
const minRetainedBytes = 256 << 20

// Keep implements raftlog.Hooks.Keep: it retains the entries that followers need to catch up. If
// the log is too large for that, it gives up the followers that are furthest behind.
func (s *Schedule) Keep(first, wanted uint64) uint64 {
	followers := s.Followers()
	id, keep := furthestBehind(followers, first, wanted)
	if keep == wanted {
		return wanted
	}
	size := filesys.Usage(s.Log.Dir)
	if keep > first {
		// The entries before keep go in any case. They may be most of the log of a new leader. The
		// next call corrects this estimate.
		size -= int64(float64(size) * float64(keep-first) / float64(wanted-first))
	}
	limit := s.retainedLimit()
	if size <= limit {
		return keep
	}
	s.Logger.Warn("the log is too large to keep it for a follower that catches up, "+
		"so the follower needs a new snapshot; "+
		"if this repeats, check its network and disk, and the free space of this node",
		"node", id, "log_bytes", size, "limit", limit)
	// The log must begin after keep+1, or the next call would retain it for the same follower
	// again.
	maps.DeleteFunc(followers, func(_ raft.ServerID, index uint64) bool { return index <= keep+1 })
	_, keep = furthestBehind(followers, first, wanted)
	return keep
}

// retainedLimit is the size on disk up to which the log is retained for followers.
func (s *Schedule) retainedLimit() int64 {
	return min(max(retainedTimes*s.StateBytes(), s.minRetained), s.SpareBytes())
}

// furthestBehind returns the follower that needs the oldest entry below wanted, and that entry;
// wanted if there is none. It ignores a follower that the log, which begins at first, cannot serve.
func furthestBehind(followers map[raft.ServerID]uint64, first, wanted uint64) (raft.ServerID, uint64) {
	var furthest raft.ServerID
	oldest := wanted
	for id, index := range followers {
		if index+1 >= first && index < oldest {
			furthest, oldest = id, index
		}
	}
	return furthest, oldest
}
