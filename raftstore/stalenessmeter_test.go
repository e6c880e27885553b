package raftstore

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// The node has applied the entries up to 10, all of term 2. A read index proved 9 s ago that its
// state was the newest. 1 s ago it got a leader's message or, as the leader, a majority's response.
func TestWhatCountsForStaleness(t *testing.T) {
	const old, recent = 9 * time.Second, time.Second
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
			visible := func(index uint64) bool { return index <= 10 }
			termOf := func(uint64) uint64 { return 2 }
			m := &stalenessMeter{
				reported:    stalenessTracker{visible: visible, termOf: termOf},
				confirmed:   stalenessTracker{visible: visible, termOf: termOf},
				isLeader:    func() bool { return tc.leads },
				commitIndex: func() uint64 { return tc.commit },
				acceptedAt:  func(now time.Time) (time.Time, bool) { return now.Add(-recent), true },
			}
			m.confirmed.note(sample{at: time.Now().Add(-old), commit: 8})
			m.reported.note(sample{at: time.Now().Add(-recent), commit: tc.commit, term: tc.term})
			estimate, proven := m.measure()
			require.Equal(t, tc.estimate, estimate)
			require.Equal(t, tc.proven, proven)
		})
	}
}
