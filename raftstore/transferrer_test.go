package raftstore

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// idleLeader commits each entry at once, and has no other proposals.
type idleLeader struct {
	last   uint64
	paused atomic.Bool
	pauses int
}

func (*idleLeader) CurrentTerm() uint64   { return 1 }
func (l *idleLeader) LastIndex() uint64   { return l.last }
func (l *idleLeader) CommitIndex() uint64 { return l.last }
func (*idleLeader) appended() bool        { return true }
func (l *idleLeader) resume()             { l.paused.Store(false) }

func (l *idleLeader) pause() {
	l.paused.Store(true)
	l.pauses++
}

func (l *idleLeader) Apply([]byte, time.Duration) raft.ApplyFuture {
	l.last++
	return nil
}

// The id of each voter says how it behaves. Writes wait only for a voter that has stored a new
// entry, and they always continue.
func TestStepsOfATransfer(t *testing.T) {
	for name, tc := range map[string]struct {
		voters []raft.Server
		pauses int
		err    string
	}{
		"a healthy voter":            {[]raft.Server{{ID: "wins"}}, 1, ""},
		"a hanging voter is skipped": {[]raft.Server{{ID: "hangs"}, {ID: "wins"}}, 1, ""},
		"the next after a refusal":   {[]raft.Server{{ID: "refuses"}, {ID: "wins"}}, 2, ""},
		"only a hanging voter":       {[]raft.Server{{ID: "hangs"}}, 0, "does not acknowledge"},
		"no election":                {[]raft.Server{{ID: "ignores"}}, 1, "did not start an election"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			const lastBefore = 7
			leader := &idleLeader{last: lastBefore}
			var deposed atomic.Bool
			tr := &transferrer{
				raft: leader, queue: leader, running: make(chan struct{}, 1), log: hclog.NewNullLogger(),
				electionTimeout: func() time.Duration { return 50 * time.Millisecond }, requestTimeout: time.Second,
				leads: func(uint64) bool { return !deposed.Load() },
				stored: func(id raft.ServerID, _ uint64) uint64 {
					if id == "hangs" {
						return lastBefore
					}
					return leader.last
				},
				timeoutNow: func(to raft.Server) error {
					if to.ID == "refuses" {
						return errors.New("refused")
					}
					deposed.Store(to.ID == "wins" && leader.paused.Load())
					return nil
				},
			}
			err := tr.transfer(t.Context(), tc.voters)
			if tc.err == "" {
				require.NoError(t, err)
			} else {
				require.ErrorContains(t, err, tc.err)
			}
			require.Equal(t, tc.err == "", deposed.Load())
			require.Equal(t, tc.pauses, leader.pauses)
			require.False(t, leader.paused.Load())
		})
	}
}
