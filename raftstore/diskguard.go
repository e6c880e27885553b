package raftstore

import (
	"context"
	"encoding/binary"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/clock/mono"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/raftstore/internal/status"
)

const (
	// askEvery is how often a leader asks the voters about their disks.
	askEvery = time.Second
	// handOverEvery is how often a leader whose disk is full or slow offers its leadership.
	handOverEvery = 10 * time.Second
	// resignFor is how long a node that resigned because of a slow disk is not chosen as a
	// successor. It bounds the transfers if the leader's own load makes each disk slow.
	resignFor = 10 * time.Minute
)

var errHotKey = fmt.Errorf("%w: a record is overwritten faster than this node can drop its old versions: "+
	"write it less often", ErrOverloaded)

var errSweeping = fmt.Errorf("%w: this node is still removing the keys of thousands of deleted prefixes: "+
	"try again in a few seconds, or delete their common folder instead", ErrOverloaded)

// diskGuard keeps the disks of this node and of a majority from filling up, and moves leadership
// away from a full or slow disk.
type diskGuard struct {
	*node
	leader *leadership
	// majorityFull is set if fewer than a majority have free space on their disks. Only the leader
	// and nodes below their minimum free space measure it.
	majorityFull atomic.Bool
	// resigned is when this node last transferred its leadership because of a slow disk.
	resigned mono.Instant
}

// admit returns an error if this node may not accept a command, as the leader or to forward it.
// While its own disk or a majority's is full, it accepts only commands that do not grow the state.
// It also refuses to overwrite a record whose versions are at their bound (mvcc.History.KeyMemory),
// and to delete a prefix while too many wait for the sweeper.
// Errors: ErrDiskFull, ErrOverloaded.
func (g *diskGuard) admit(data []byte) error {
	if over := g.db.HotKeys(); over != nil && command.Overwrites(data, over) {
		return errHotKey
	}
	if g.db.Store().SweeperIsBehind() && command.DeletesPrefix(data) {
		return errSweeping
	}
	if err := g.disk.Admit(data); err != nil {
		return err
	}
	// Only the leader refuses on behalf of the others; see watch.
	guardsMajority := g.majorityFull.Load() && g.raft.State() == raft.Leader
	if !guardsMajority || !command.Grows(data) {
		return nil
	}
	return fmt.Errorf("%w on too many members: delete keys, or free disk space on them", ErrDiskFull)
}

// ready returns an error if clients should use other nodes because of this node's disk. If the
// cluster refuses new data anyway, a node with space for deletions is as good as any other. Equal
// disks fill together, and without a ready node no client behind a load balancer could delete.
func (g *diskGuard) ready() error {
	if g.majorityFull.Load() {
		return g.disk.Refusal()
	}
	return g.disk.CheckFreeSpace()
}

func (g *diskGuard) report() disk.Report {
	since, resigned := g.resigned.Since()
	return disk.Report{
		Space:     g.disk.Level(),
		LastIndex: g.raft.LastIndex(),
		Latency:   g.latency.Longest(),
		Resigned:  resigned && since < resignFor,
	}
}

func (g *diskGuard) handleDisk(context.Context, string, []byte) ([]byte, error) {
	if !g.isUp() {
		return nil, status.Encode(ErrNotReady)
	}
	if err := g.usable(); err != nil {
		return nil, status.Encode(err)
	}
	return binary.Append(nil, binary.BigEndian, g.report())
}

// watch keeps a majority of voters from filling their disks, while this node leads. A follower
// cannot refuse an entry by its kind, because all later entries would wait. So it accepts all
// entries down to its reserve, and the leader refuses commands that grow the state while fewer than
// a majority have space for them. One full disk among three does not stop writes.
func (g *diskGuard) watch() {
	var offered time.Time
	g.every(askEvery, func() {
		if !g.isLeading() {
			g.majorityFull.Store(g.disk.BelowMinimum() && g.askVoters(g.stopping).MajorityFull())
			return
		}
		commit := g.raft.CommitIndex()
		voters := g.askVoters(g.stopping)
		full := voters.MajorityFull()
		wasFull := g.majorityFull.Swap(full)
		if wasFull && !full {
			g.log.Info("a majority has disk space again")
		}
		if full && !wasFull {
			g.log.Warn("the disks of too many members are full: the cluster accepts no new data",
				"disks", fmt.Sprintf("%+v", voters))
		}
		if time.Since(offered) > handOverEvery && g.offerLeadership(voters, commit) {
			offered = time.Now()
		}
	})
}

// offerLeadership transfers leadership to a voter with more free space or, if there is none and
// this node's disk is slow, to a much faster one. It reports whether it tried.
func (g *diskGuard) offerLeadership(voters disk.Reports, commit uint64) bool {
	// Members with equal disks compact at about the same time. Another leader would notice that too
	// late, and use up the writes that they keep for renewals.
	if g.disk.Compacting() {
		return false
	}
	self := raft.ServerID(g.id.NodeID())
	to, cause := voters.MostSpace(self), "full"
	took, slow := g.latency.Slow()
	if to == self && slow {
		to, cause = voters.FasterVoter(self, took, commit), "slow"
	}
	if to == self {
		return false
	}
	g.log.Warn("this node's disk is "+cause+": transferring leadership", "to", to, "disks", fmt.Sprintf("%+v", voters))
	if err := g.leader.Transfer(g.stopping, string(to)); err != nil {
		g.log.Warn("handing over leadership failed", "to", to, "error", err)
	} else if slow {
		g.resigned.Set(time.Now())
	}
	return true
}

// askVoters returns the report of each voter.
func (g *diskGuard) askVoters(ctx context.Context) disk.Reports {
	ctx, cancel := context.WithTimeout(ctx, max(askEvery, g.MinTimeout()))
	defer cancel()
	var (
		mu     sync.Mutex
		wg     sync.WaitGroup
		voters = disk.Reports{}
	)
	for _, srv := range g.servers() {
		if srv.Suffrage != raft.Voter {
			continue
		}
		wg.Go(func() {
			have := g.report()
			if string(srv.ID) != g.id.NodeID() {
				have = g.reportOf(ctx, srv)
			}
			mu.Lock()
			defer mu.Unlock()
			voters[srv.ID] = have
		})
	}
	wg.Wait()
	return voters
}

func (g *diskGuard) reportOf(ctx context.Context, srv raft.Server) disk.Report {
	var r disk.Report
	b, err := g.client.Call(ctx, string(srv.ID), string(srv.Address), methodDisk, nil)
	if err == nil {
		_, err = binary.Decode(b, binary.BigEndian, &r)
	}
	if err != nil {
		return disk.Report{Space: disk.SpaceUnknown}
	}
	r.Space = min(r.Space, disk.NoSpace)
	return r
}
