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
	// sendFor bounds how long the parts of one message are sent before raft gets the result.
	sendFor = 5 * time.Second
	// refusedPause is the pause when a part was refused after others were accepted.
	refusedPause = time.Second
)

// split cuts a message into parts of at most maxMessage. Each is one that raft could have sent
// after the part before it. A part is in memory only until the next one is wanted. Each part has
// the leader's commit index, which the receiver lowers to the part's last entry (commitCompared).
func split(m *raft.AppendEntriesRequest, log *raftlog.Log) iter.Seq2[*raft.AppendEntriesRequest, error] {
	return func(yield func(*raft.AppendEntriesRequest, error) bool) {
		if len(m.Entries) == 0 {
			yield(m, nil)
			return
		}
		prev, term := m.PrevLogEntry, m.PrevLogTerm
		for entries, err := range log.Loaded(m.Entries, maxMessage) {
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
	for part, err := range split(args, t.Log) {
		if sent > 0 && (err != nil || time.Since(begun) > sendFor) {
			break
		}
		if err != nil {
			return err
		}
		var partResp raft.AppendEntriesResponse
		err = t.sendWhenUp(id, target, withPrevious(part, t.Log), &partResp)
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

// pauseAfterRefusal replaces raft's own pause after a refusal. Raft sees only the parts that were
// accepted, and would send the same again at once to a follower with a full disk.
func (t *Transport) pauseAfterRefusal() {
	select {
	case <-time.After(refusedPause):
	case <-t.stop:
	}
}
