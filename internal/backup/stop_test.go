package backup

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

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
