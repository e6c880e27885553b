package transport

import (
	"slices"
	"testing"
	"time"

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
			for part, err := range split(m, new(raftlog.Log), maxMessage) {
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

func TestPartsGrowOnlyWhileTheyWaitForTheNetwork(t *testing.T) {
	const ms, mib = time.Millisecond, 1 << 20
	for name, tc := range map[string]struct {
		limit           int
		took, roundTrip time.Duration
		want            int
	}{
		"distant":            {mib, 50 * ms, 40 * ms, 2 * mib},
		"at the bound":       {8 * mib, 50 * ms, 40 * ms, 8 * mib},
		"the link is busy":   {4 * mib, 100 * ms, 40 * ms, 4 * mib},
		"the link is slow":   {8 * mib, 200 * ms, 40 * ms, mib},
		"near":               {mib, 5 * ms, ms, mib},
		"no measurement yet": {mib, 0, 0, mib},
	} {
		if got := nextPartBytes(tc.limit, tc.took, tc.roundTrip); got != tc.want {
			t.Errorf("%s: %d bytes, want %d", name, got, tc.want)
		}
	}
}
