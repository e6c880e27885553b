package staleness

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestMain(m *testing.M) { testkit.Main(m) }

const old, recent = 9 * time.Second, time.Second

// node has applied the entries up to 10, all of term 2.
type node struct {
	leads  bool
	commit uint64
}

func (n node) IsLeader() bool                           { return n.leads }
func (n node) CommitIndex() uint64                      { return n.commit }
func (node) Visible(index uint64) bool                  { return index <= 10 }
func (node) TermOf(uint64) uint64                       { return 2 }
func (node) AcceptedAt(now time.Time) (time.Time, bool) { return now.Add(-recent), true }

// A read index proved 9 s ago that the node's state was the newest. 1 s ago it got a leader's
// message or, as the leader, a majority's response.
func TestWhatCountsForStaleness(t *testing.T) {
	for name, tc := range map[string]struct {
		leads            bool
		commit, term     uint64
		estimate, proven time.Duration
	}{
		"a message is no proof":                {false, 10, 2, recent, old},
		"a commit index that is not applied":   {false, 11, 2, old, old},
		"the commit index of a new leader":     {false, 10, 3, old, old},
		"a leader":                             {true, 10, 2, recent, recent},
		"a leader that has not applied it all": {true, 11, 2, old, old},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			m := NewMeter(node{tc.leads, tc.commit})
			m.NoteReadIndex(time.Now().Add(-old), 8)
			m.NoteMessage(time.Now().Add(-recent), tc.commit, tc.term)
			estimate, proven := m.Measure()
			require.Equal(t, tc.estimate, estimate)
			require.Equal(t, tc.proven, proven)
		})
	}
}
