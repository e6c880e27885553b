package transport

import (
	"cmp"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// Acks records which followers have acknowledged this leader, and since when. It orders events by a
// counter, not a clock, so a paused process or machine cannot distort it.
//
// Each confirmation of leadership takes the next number. Each heartbeat notes the current number
// when it is sent. When it succeeds in the same term, the follower gets that number: it was in this
// leader's term at some moment after every confirmation up to that number began. A majority of such
// voters cannot have elected a later leader before the confirmation began.
//
// raft.VerifyLeader does not prove this: it counts the response to a message that was sent
// before the call. Such a response may have been in the socket buffer of a paused leader while
// another leader was elected.
type Acks struct {
	// Begun is the number of the newest confirmation.
	Begun atomic.Uint64

	mu    sync.Mutex
	term  uint64
	acked map[raft.ServerID]ack
	// stored is the newest entry that each follower has acknowledged in term: its disk works.
	stored map[raft.ServerID]uint64
	// moved is closed and replaced when an acknowledgement comes in.
	moved chan struct{}
}

type ack struct {
	number uint64
	sent   time.Time // when the acknowledged message was sent, by the monotonic clock
	// took is the time from that message to its response.
	took time.Duration
	// timed is false before the first response, and from a choice by Fastest to the next response.
	timed bool
	// roundTrip is estimated from the heartbeats that the follower has accepted in this term.
	roundTrip RoundTrip
}

// NewAcks returns the record of a node that has not led yet.
func NewAcks() *Acks {
	return &Acks{acked: make(map[raft.ServerID]ack), stored: make(map[raft.ServerID]uint64), moved: make(chan struct{})}
}

// Begin starts a confirmation and returns its number.
func (a *Acks) Begin() uint64 { return a.Begun.Add(1) }

// sending is called before a heartbeat is sent; its result goes to received.
func (a *Acks) sending() ack { return ack{number: a.Begun.Load(), sent: time.Now()} }

// received records the success of a heartbeat of term.
func (a *Acks) received(from raft.ServerID, term uint64, sent ack) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.inTermLocked(term) {
		return
	}
	if sent.number < a.acked[from].number || sent.sent.Before(a.acked[from].sent) {
		return
	}
	sent.took = time.Since(sent.sent)
	sent.timed = true
	sent.roundTrip = a.acked[from].roundTrip
	sent.roundTrip.Observe(sent.took)
	a.acked[from] = sent
	close(a.moved)
	a.moved = make(chan struct{})
}

// inTermLocked drops the acknowledgements of earlier terms; false = term is an earlier one.
func (a *Acks) inTermLocked(term uint64) bool {
	if term > a.term {
		a.term = term
		clear(a.acked)
		clear(a.stored)
	}
	return term == a.term
}

// appended notes that a follower has every entry of this leader's log up to index.
func (a *Acks) appended(from raft.ServerID, term, index uint64) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.inTermLocked(term) {
		a.stored[from] = max(a.stored[from], index)
	}
}

// Stored is the newest entry that a follower has acknowledged in term; 0 = none.
func (a *Acks) Stored(id raft.ServerID, term uint64) uint64 {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.term != term {
		return 0
	}
	return a.stored[id]
}

// Fastest returns the voters that a confirmation asks first, and the others except self. The first
// are those with the shortest last exchange, as many as a majority needs. Each of them then counts
// as the slowest until it responds, so that later confirmations avoid a voter that has failed.
func (a *Acks) Fastest(self raft.ServerID, voters []raft.ServerID) (first, others []raft.ServerID) {
	a.mu.Lock()
	defer a.mu.Unlock()
	peers := slices.DeleteFunc(slices.Clone(voters), func(id raft.ServerID) bool { return id == self })
	slices.SortStableFunc(peers, func(x, y raft.ServerID) int {
		return cmp.Compare(a.acked[x].expected(), a.acked[y].expected())
	})
	spare := (len(voters) - 1) / 2
	needed := len(peers) - spare
	for _, id := range peers[:needed] {
		asked := a.acked[id]
		asked.timed = false
		a.acked[id] = asked
	}
	return peers[:needed], peers[needed:]
}

// RoundTrip estimates the round trip to a follower; 0 before it has accepted a heartbeat.
func (a *Acks) RoundTrip(id raft.ServerID) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.acked[id].roundTrip.Estimate()
}

// MajorityRoundTrip estimates the round trip to the nearest majority of voters, which include this
// node. It ignores voters that have not responded within timeout, and returns 0 without a majority.
func (a *Acks) MajorityRoundTrip(voters []raft.ServerID, timeout time.Duration) time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	trips := []time.Duration{0} // this node
	for _, id := range voters {
		acked := a.acked[id]
		if time.Since(acked.sent) < timeout {
			trips = append(trips, acked.roundTrip.Estimate())
		}
	}
	if len(trips) <= len(voters)/2 {
		return 0
	}
	slices.Sort(trips)
	return trips[len(voters)/2]
}

// expected estimates the duration of the next exchange.
func (a ack) expected() time.Duration {
	if !a.timed {
		return math.MaxInt64
	}
	return a.took
}

// Confirmed reports whether a majority of voters, self included, has acknowledged term since the
// confirmation with this number began; if not, next is closed at the next acknowledgement.
func (a *Acks) Confirmed(
	self raft.ServerID, voters []raft.ServerID, term, number uint64,
) (ok bool, next <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	count := 0
	for _, id := range voters {
		if id == self || (a.term == term && a.acked[id].number >= number) {
			count++
		}
	}
	return count > len(voters)/2, a.moved
}

// Last is when the newest acknowledged heartbeat to a peer was sent.
func (a *Acks) Last(id raft.ServerID) (time.Time, bool) {
	at, _ := a.lastOrNext(id)
	return at, !at.IsZero()
}

// lastOrNext is Last, the zero time for none, with a channel that is closed at the next
// acknowledgement of any peer.
func (a *Acks) lastOrNext(id raft.ServerID) (time.Time, <-chan struct{}) {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.acked[id].sent, a.moved
}
