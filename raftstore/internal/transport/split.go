package transport

import (
	"iter"
	"time"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/raftlog"
)

const (
	// maxMessage bounds the bytes of the entries of one message; a larger entry is sent alone.
	// Raft counts entries only: 512 of them can be 400 MB, too much for any timeout.
	maxMessage = 1 << 20
	// maxDistantMessage replaces maxMessage at most, see nextPartBytes. It is twice what a leader
	// commits in a round trip, so that a follower catches up.
	maxDistantMessage = 8 << 20
	// sendFor bounds how long the parts of one message are sent before raft gets the result.
	sendFor = 5 * time.Second
	// refusedPause is the pause when a part was refused after others were accepted.
	refusedPause = time.Second
)

// split cuts a message into parts of at most limit bytes. Each is one that raft could have sent
// after the part before it. A part is in memory only until the next one is wanted. Each part has
// the leader's commit index, which the receiver lowers to the part's last entry (commitCompared).
func split(m *raft.AppendEntriesRequest, log *raftlog.Log, limit int) iter.Seq2[*raft.AppendEntriesRequest, error] {
	return func(yield func(*raft.AppendEntriesRequest, error) bool) {
		if len(m.Entries) == 0 {
			yield(m, nil)
			return
		}
		prev, term := m.PrevLogEntry, m.PrevLogTerm
		for entries, err := range log.Loaded(m.Entries, limit) {
			if err != nil {
				yield(nil, err)
				return
			}
			part := *m
			last := entries[len(entries)-1]
			part.Entries = entries
			part.PrevLogEntry = prev
			part.PrevLogTerm = term
			if !yield(&part, nil) {
				return
			}
			prev, term = last.Index, last.Term
		}
	}
}

// sendParts sends a replication message part by part. If one fails, or it takes long, it leaves in
// args the entries that the follower has: raft continues from there.
func (t *Transport) sendParts(
	id raft.ServerID, target raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse,
) error {
	begun := time.Now()
	sent := 0
	limit := t.partBytes(id)
	for part, err := range split(args, t.Log, limit) {
		if sent > 0 && (err != nil || time.Since(begun) > sendFor) {
			break
		}
		if err != nil {
			return err
		}
		var partResp raft.AppendEntriesResponse
		start := time.Now()
		err = t.sendWhenUp(id, target, withPrevious(part, t.Log), &partResp)
		if err != nil {
			t.partLimits.Delete(id) // the link may have become too slow for it
		} else if partResp.Success && messageSize(part) > limit/2 {
			t.partLimits.Store(id, nextPartBytes(limit, time.Since(start), t.Acks.RoundTrip(id)))
		}
		if err == nil && partResp.Success {
			err = t.stored(id, part)
		}
		// Raft must get a response with a higher term, because this leader has to step down.
		refused := !partResp.Success && partResp.Term <= args.Term
		if sent > 0 && (err != nil || refused) {
			t.pauseAfterRefusal()
			break
		}
		*resp = partResp
		if err != nil || !partResp.Success {
			return err
		}
		sent += len(part.Entries)
	}
	args.Entries = args.Entries[:sent]
	return nil // raft sends the failed part again
}

// partBytes returns the limit of the parts of a follower's next message outside a pipeline.
func (t *Transport) partBytes(id raft.ServerID) int {
	stored, _ := t.partLimits.Load(id)
	limit, _ := stored.(int)
	return max(limit, maxMessage)
}

// nextPartBytes adapts a limit to the time that a part of about this size took. Each part waits for
// the response to the previous one, so parts grow while the round trip is most of their time.
func nextPartBytes(limit int, took, roundTrip time.Duration) int {
	switch {
	case took < 2*roundTrip:
		return min(2*limit, maxDistantMessage)
	case took > 4*roundTrip:
		return maxMessage
	}
	return limit
}

// pauseAfterRefusal replaces raft's own pause after a refusal. Raft sees only the parts that were
// accepted, and would send the same again at once to a follower with a full disk.
func (t *Transport) pauseAfterRefusal() {
	select {
	case <-time.After(refusedPause):
	case <-t.stop:
	}
}
