package backup

import (
	"context"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestAStopSavesTheLastWrites(t *testing.T) {
	for name, c := range map[string]struct {
		event func(*site)
		want  string
	}{
		"with a leader":                        {func(*site) {}, "100 100-110 110-115"},
		"without a leader":                     {func(s *site) { s.noLeader.Store(true) }, "100 100-110 110-115"},
		"an hour later":                        {func(*site) { pass(time.Hour) }, "100 100-110 110-115"},
		"without the history":                  {func(s *site) { s.oldest.Store(112) }, "100 100-110 115"},
		"after a copy has continued the chain": {func(s *site) { s.copy(200).lead(time.Hour) }, "115"},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			s := newSite(t)
			schedule, depose := s.lead(time.Hour)
			s.write(1)
			depose()
			s.index.Add(5)
			c.event(s)
			for range 2 { // the second node that stops has nothing to add
				require.NoError(t, schedule.SaveLast(t.Context(), true))
				pass(time.Second)
			}
			s.has(c.want)
		})
	}
}

func TestAStopReplacesABrokenChain(t *testing.T) {
	const replaced = "100 100-110 110-120 120"
	remove := func(s *site) { require.NoError(s.t, os.Remove(s.path(s.catalog()[1]))) }
	for name, c := range map[string]struct {
		event    func(*site)
		writes   uint64
		follower bool
		want     string
	}{
		"increment lost":        {remove, 5, false, "100 110-120 120-125 125"},
		"lost while idle":       {remove, 0, true, "100 110-120 120"},
		"full overwritten":      {func(s *site) { s.flip(s.catalog()[0], time.Second) }, 0, false, replaced},
		"bit flipped, not read": {func(s *site) { s.flip(s.catalog()[1], 0) }, 0, true, replaced},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			s := newSite(t)
			schedule, depose := s.lead(time.Hour)
			s.write(2)
			pass(time.Minute) // all files are verified
			depose()
			if c.follower {
				schedule.verified = nil
			}
			c.event(s)
			s.index.Add(c.writes)
			for range 2 { // the second node that stops has nothing to add
				require.NoError(t, schedule.SaveLast(t.Context(), true))
				pass(time.Second)
			}
			s.has(c.want)
		})
	}
}

func TestAStopReportsABrokenChainThatItCannotReplace(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, depose := s.lead(time.Hour)
		s.write(2)
		depose()
		require.NoError(t, os.Remove(s.path(s.catalog()[1])))
		s.noLeader.Store(true)
		s.index.Store(115)
		require.ErrorIs(t, schedule.SaveLast(t.Context(), true), errMissing)
	})
}

func TestAStopReportsTheFilesThatItHasNotRead(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, depose := s.lead(time.Hour)
		s.write(2)
		pass(time.Minute) // all files are verified
		depose()
		var log strings.Builder
		schedule.Log = hclog.New(&hclog.LoggerOptions{Output: &log})
		s.inject(func(ctx context.Context, op string, do func() error) error {
			if op == "open" {
				return sleep.For(ctx, time.Hour)
			}
			return do()
		})
		require.NoError(t, schedule.SaveLast(t.Context(), true))
		require.Empty(t, log.String())

		schedule.verified = nil // as on a follower
		require.NoError(t, schedule.SaveLast(t.Context(), true))
		require.Regexp(t, "konsul backup verify.*unread=3", log.String())
	})
}

// The disks are rolled back to index 100, and the cluster passes index 105 with other writes.
func TestTheBackupOfAStopIsNotContinued(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, depose := s.lead(time.Hour)
		depose()
		s.index.Add(5)
		require.NoError(t, schedule.SaveLast(t.Context(), true))
		c := s.copy(100)
		c.index.Store(107)
		c.lead(time.Hour)
		c.has("100 100-105 100-107")
	})
}

func TestAStopDoesNotWaitForAStoreThatHangs(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, thaw := newSite(t), make(chan struct{})
		defer close(thaw)
		schedule, depose := s.lead(time.Hour)
		depose()
		s.inject(func(context.Context, string, func() error) error { <-thaw; return errDown })
		begin := time.Now()
		require.ErrorContains(t, schedule.SaveLast(t.Context(), true), "within 5s")
		require.Equal(t, lastTimeout, time.Since(begin))
	})
}

// stuckWrites is a Node with a forwarded write that does not end.
type stuckWrites struct{ Node }

func (stuckWrites) RefuseForwardedWrites(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

func TestAStopReportsAWriteInProgressAndSavesTheOthers(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, depose := s.lead(time.Hour)
		depose()
		s.index.Add(5)
		schedule.Node = stuckWrites{schedule.Node}
		require.ErrorIs(t, schedule.SaveLast(t.Context(), true), context.DeadlineExceeded)
		s.has("100 100-105")
	})
}
