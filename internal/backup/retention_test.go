package backup

import (
	"context"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

func TestRetentionRemovesOnlyTheClustersScheduledBackups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		lost, manual := entry("c-lost", 0, 7, time.Now().Add(-time.Hour)), entry("c", 0, 8, time.Now().Add(-time.Hour))
		manual.Name = "mine.snap"
		s.add(lost)
		s.add(manual)
		s.add(entry("c", 0, 9, time.Now().Add(time.Hour))) // the clock was ahead
		s.lead(24 * time.Second)
		s.write(8)
		s.has("8 150 150-160 160-170 170-180 180")
		require.FileExists(t, s.path(lost))
	})
}

func TestRetentionCountsOnlyVerifiedBackups(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		for _, index := range []uint64{10, 20, 30, 40, 50} {
			s.add(entry("c", 0, index, time.Now().Add(-24*time.Hour)))
		}
		for _, forged := range s.catalog()[2:] {
			require.NoError(t, os.WriteFile(s.path(forged), []byte("x"), 0o600))
		}
		s.oldest.Store(100)
		s.lead(time.Hour)
		pass(time.Minute)
		require.Regexp(t, `^20 30 40 50 100`, brief(s.catalog()))
	})
}

func TestRetentionWaitsForAGoodBackup(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, _ := s.lead(time.Minute, func(schedule *Schedule) { schedule.Keep, schedule.Increment = 1, 0 })
		good := s.catalog()[0]
		s.inject(func(_ context.Context, op string, do func() error) error {
			err := do()
			if name, isPut := strings.CutPrefix(op, "put "); isPut {
				return os.Truncate(s.path(Info{Name: name}), 60)
			}
			return err
		})
		s.write(10)
		require.FileExists(t, s.path(good))
		require.Error(t, schedule.Status().Err)
	})
}

func TestRetentionContinuesAfterARefusal(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		old := time.Now().Add(-time.Hour)
		for _, full := range []uint64{10, 40, 70} {
			s.add(entry("c", 0, full, old))
			for i := full; i < full+2*maxRefusals; i++ {
				s.add(entry("c", i, i+1, old))
			}
		}
		s.add(entry("c", 0, 100, time.Now()))
		isLocked := func(i Info) bool {
			index := i.Header.Index
			return index == 12 || (index >= 40 && index < 70) || index >= 90
		}
		want := brief(s.catalog().where(isLocked))
		var refusals atomic.Int64
		s.inject(func(_ context.Context, op string, do func() error) error {
			file := Info{Name: op}
			if strings.HasPrefix(op, "remove") && file.parseName() && isLocked(file) {
				refusals.Add(1)
				return os.ErrPermission
			}
			return do()
		})
		s.lead(24*time.Hour, func(schedule *Schedule) { schedule.Keep = 1 })
		s.has(want)
		require.EqualValues(t, 2+maxRefusals, refusals.Load())
		s.inject(noFault)
		pass(pruneInterval + time.Minute)
		s.has("100")
	})
}

func TestRetentionKeepsTheChainThatIncrementsContinue(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.lead(24*time.Hour, func(schedule *Schedule) { schedule.Keep = 1 })
		s.write(1)
		follower := &Schedule{
			Node:      s.clone(115),
			Store:     s,
			Every:     time.Hour,
			Increment: time.Second,
			Log:       hclog.NewNullLogger(),
		}
		follower.Node.(*model).oldest.Store(115) // it has just installed a snapshot
		require.NoError(t, follower.SaveLast(t.Context(), true))
		s.write(1)
		pass(pruneInterval + time.Minute)
		s.has("100 100-110 115 110-120")
	})
}
