package cluster

import (
	"fmt"
	"strings"

	"github.com/neogan74/konsul/client/wire"
)

// FailureTolerance returns how many more voters may fail before the cluster refuses writes. It is
// also 0 if the available voters are not a majority.
func FailureTolerance(peers []Peer) int { return max(spareVoters(peers), 0) }

// MajorityAvailable reports whether the available voters are a majority.
func MajorityAvailable(peers []Peer) bool { return spareVoters(peers) >= 0 }

// spareVoters returns the number of available voters minus the size of a majority.
func spareVoters(peers []Peer) int {
	all, available := 0, 0
	for _, p := range peers {
		if p.Voter {
			all++
			if p.Available() {
				available++
			}
		}
	}
	return available - (all/2 + 1)
}

// CheckVoters returns nil if all voters are available. Otherwise its error names each
// unavailable voter and its repair.
func CheckVoters(peers []Peer) error {
	var faults []string
	for _, p := range peers {
		switch {
		case !p.Voter || p.Available():
		case p.Diverged:
			faults = append(faults, p.ID+" has diverged: stop it and run `konsul cluster reset` on its data directory")
		case p.DiskFull:
			faults = append(faults, p.ID+" has a full disk: free space on it")
		case p.Stalled:
			faults = append(faults, p.ID+" has a disk that hangs or fails: check that disk")
		case p.Unreachable:
			faults = append(faults, fmt.Sprintf(
				"%s is unreachable: start it, or remove it with `konsul cluster leave %s`",
				p.ID, wire.ShellOperand(p.ID)))
		case p.Healthy && p.Behind:
			faults = append(faults,
				p.ID+" is far behind the leader: wait until it has caught up, or check its network and disk")
		default:
			faults = append(faults, fmt.Sprintf(
				"%s does not follow the leader: see `konsul cluster status --http-addr %s`",
				p.ID, wire.ShellQuote(p.APIAddress)))
		}
	}
	if len(faults) == 0 {
		return nil
	}
	return fmt.Errorf("not all voters are available, and the failure tolerance is %d; %s",
		FailureTolerance(peers), strings.Join(faults, "; "))
}

// markBehind marks the members that are far behind: they have not kept up with the leader for
// several seconds, and their log lacks entries that another member has applied. Such a member
// acknowledges no new write before it has received those entries. The number of missing entries is
// no measure: under load a healthy follower lacks thousands, and a few large ones take minutes on a
// slow link.
//
// infos has nil for members that did not respond.
func markBehind(infos []*nodeInfo) {
	var serving []*nodeInfo
	var applied uint64
	for _, info := range infos {
		if info != nil && !info.Removed && !info.Diverged {
			serving = append(serving, info)
			applied = max(applied, info.Applied)
		}
	}
	for _, info := range serving {
		info.behind = info.Stale && info.LastLogIndex < applied
	}
}
