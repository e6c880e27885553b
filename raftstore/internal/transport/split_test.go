package transport

import (
	"slices"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/internal/raftlog"
)

func TestMessagesAreBoundedInBytes(t *testing.T) {
	for name, sizes := range map[string][]int{
		"none":       {},
		"small":      {10, 10, 10},
		"many large": {400 << 10, 400 << 10, 400 << 10, 400 << 10, 400 << 10},
		"one larger": {10, 3 * maxMessage, 10, 10},
		"the first":  {3 * maxMessage, 10},
		"two larger": {3 * maxMessage, 3 * maxMessage},
	} {
		t.Run(name, func(t *testing.T) {
			m := &raft.AppendEntriesRequest{Term: 9, PrevLogEntry: 20, PrevLogTerm: 20, LeaderCommitIndex: 22}
			for i, size := range sizes {
				m.Entries = append(m.Entries, logs(uint64(21+i), uint64(21+i), size)...)
			}
			var all []*raft.Log
			i := -1
			for part, err := range split(m, new(raftlog.Log)) {
				i++
				if err != nil {
					t.Fatal(err)
				}
				bytes := 0
				for _, e := range part.Entries {
					bytes += raftlog.Cost(e)
				}
				if (bytes > maxMessage && len(part.Entries) > 1) || (len(part.Entries) == 0 && len(sizes) > 0) {
					t.Errorf("part %d has %d entries of %d bytes", i, len(part.Entries), bytes)
				}
				before := uint64(20 + len(all))
				if part.Term != 9 || part.PrevLogEntry != before || part.PrevLogTerm != before {
					t.Errorf("part %d comes after entry %d of term %d, not %d",
						i, part.PrevLogEntry, part.PrevLogTerm, before)
				}
				all = append(all, part.Entries...)
				if part.LeaderCommitIndex != m.LeaderCommitIndex {
					t.Errorf("part %d reports the commit index %d", i, part.LeaderCommitIndex)
				}
			}
			if !slices.Equal(all, m.Entries) {
				t.Errorf("%d of %d entries were sent, or in another order", len(all), len(m.Entries))
			}
		})
	}
}

// logs are entries, each of the term of its index.
func logs(from, to uint64, size int) []*raft.Log {
	var out []*raft.Log
	for i := from; i <= to; i++ {
		out = append(out, &raft.Log{Index: i, Term: i, Data: make([]byte, size)})
	}
	return out
}
