package raftstore

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/fsm/command"
)

const (
	// roomEvery is how often a leader asks the voters whether their disks have room.
	roomEvery = time.Second
	// handOverEvery is how often a leader whose disk is full offers its leadership.
	handOverEvery = 10 * time.Second
)

// diskGuard keeps the disks of this node and of a majority from filling up.
type diskGuard struct {
	*node
	leader *leadership
	// majorityFull: this node leads, and fewer than a majority have room on their disks.
	majorityFull atomic.Bool
}

// admit returns an error if this node may not take a command, as the leader or to forward it.
// While its own disk or a majority's is full, it takes only what does not grow the state.
// Errors: ErrDiskFull.
func (g *diskGuard) admit(data []byte) error {
	low := g.disk.belowMinimum()
	if g.disk.belowReserve() || low && command.Grows(data) {
		return g.disk.err()
	}
	if low || !g.majorityFull.Load() || g.raft.State() != raft.Leader || !command.Grows(data) {
		return nil
	}
	return fmt.Errorf("%w on too many members: delete keys, or free disk space on them", ErrDiskFull)
}

// room is what a member's disk has space for. The numbers are part of the protocol.
type room byte

const (
	roomForAll room = iota
	roomForDeletions
	noRoom
	roomUnknown // it does not answer
)

// String implements fmt.Stringer, for the log.
func (r room) String() string {
	return [...]string{"for all", "for deletions", "none", "unknown"}[r]
}

func (d *diskWatch) room() room {
	switch {
	case d.belowReserve():
		return noRoom
	case d.belowMinimum():
		return roomForDeletions
	}
	return roomForAll
}

func (g *diskGuard) handleRoom(context.Context, string, []byte) ([]byte, error) {
	return []byte{byte(g.disk.room())}, nil
}

// watch keeps a majority of voters from filling their disks, while this node leads. A
// follower cannot refuse an entry by its kind, because all later entries would wait. So it
// takes all entries down to its reserve, and the leader refuses what grows the state while
// fewer than a majority have room for it. One full disk among three does not stop writes. A
// leader with less room than another voter transfers leadership to it.
func (g *diskGuard) watch() {
	var offered time.Time
	g.every(roomEvery, func() {
		if g.raft.State() != raft.Leader {
			g.majorityFull.Store(false)
			return
		}
		voters := g.askVoters(g.stopping)
		if full := majorityFull(voters); full != g.majorityFull.Swap(full) {
			g.log.Warn("the disks of too many members are full", "writes_refused", full, "room", voters)
		}
		best := mostRoom(voters, raft.ServerID(g.id.NodeID()))
		if string(best) != g.id.NodeID() && time.Since(offered) > handOverEvery {
			offered = time.Now()
			if err := g.leader.Transfer(g.stopping, string(best)); err != nil {
				g.log.Warn("this node's disk is full, and handing over leadership failed", "to", best, "error", err)
			}
		}
	})
}

// majorityFull reports whether fewer than a majority of voters have room for new data, and not only
// because they do not answer.
func majorityFull(voters map[raft.ServerID]room) bool {
	count := map[room]int{}
	for _, have := range voters {
		count[have]++
	}
	return count[roomForDeletions]+count[noRoom] > 0 && count[roomForAll] <= len(voters)/2
}

// mostRoom returns the voter with the most room: self, unless another one has more.
func mostRoom(voters map[raft.ServerID]room, self raft.ServerID) raft.ServerID {
	best := self
	for id, have := range voters {
		if have < voters[best] {
			best = id
		}
	}
	return best
}

// askVoters returns the room of each voter.
func (g *diskGuard) askVoters(ctx context.Context) map[raft.ServerID]room {
	ctx, cancel := context.WithTimeout(ctx, roomEvery)
	defer cancel()
	var (
		mu     sync.Mutex
		wg     sync.WaitGroup
		voters = map[raft.ServerID]room{}
	)
	for _, srv := range g.servers() {
		if srv.Suffrage != raft.Voter {
			continue
		}
		wg.Go(func() {
			have := g.disk.room()
			if string(srv.ID) != g.id.NodeID() {
				have = g.roomOf(ctx, string(srv.Address))
			}
			mu.Lock()
			defer mu.Unlock()
			voters[srv.ID] = have
		})
	}
	wg.Wait()
	return voters
}

func (g *diskGuard) roomOf(ctx context.Context, addr string) room {
	b, err := g.client.Call(ctx, addr, methodRoom, nil)
	if err != nil || len(b) != 1 {
		return roomUnknown
	}
	return min(room(b[0]), noRoom)
}
