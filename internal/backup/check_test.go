package backup

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"testing/iotest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/stretchr/testify/require"
	"golang.org/x/time/rate"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// flip changes the last bit of a file, and moves its modification time by shift.
func (s *site) flip(i Info, shift time.Duration) {
	stat, err := os.Stat(s.path(i))
	require.NoError(s.t, err)
	data, err := os.ReadFile(s.path(i))
	require.NoError(s.t, err)
	data[len(data)-1] ^= 1
	require.NoError(s.t, os.WriteFile(s.path(i), data, 0o600))
	require.NoError(s.t, os.Chtimes(s.path(i), time.Time{}, stat.ModTime().Add(shift)))
}

func TestABrokenChainIsReplaced(t *testing.T) {
	const replaced = "100 100-110 110-120 120 120-130"
	for name, c := range map[string]struct {
		event   func(s *site)
		restart bool
		want    string
	}{
		"store emptied": {event: func(s *site) { os.RemoveAll(s.String()) }, want: "120 120-130"},
		"increment lost": {
			event: func(s *site) { os.Remove(s.path(s.catalog()[1])) },
			want:  "100 110-120 120 120-130",
		},
		"lost before a restart": {
			event:   func(s *site) { os.Remove(s.path(s.catalog()[1])) },
			restart: true,
			want:    "100 110-120 120 120-130",
		},
		"last increment lost": {
			event: func(s *site) { os.Remove(s.path(s.catalog()[2])) },
			want:  "100 100-110 120 120-130",
		},
		"increment emptied":     {event: func(s *site) { os.Truncate(s.path(s.catalog()[1]), 0) }, want: replaced},
		"full overwritten":      {event: func(s *site) { s.flip(s.catalog()[0], time.Second) }, want: replaced},
		"bit flipped silently":  {event: func(s *site) { s.flip(s.catalog()[1], 0) }, restart: true, want: replaced},
		"unencrypted increment": {event: func(s *site) { s.add(s.catalog()[1]) }, want: replaced},
		"key retired":           {event: func(s *site) { s.keys = fileKeys(s.t) }, restart: true, want: replaced},
	} {
		bubble.Run(t, name, func(t *testing.T) {
			s := newSite(t)
			s.keys = fileKeys(t)
			schedule, depose := s.lead(24 * time.Hour)
			s.write(2)
			pass(time.Minute) // all files are verified
			c.event(s)
			if c.restart {
				depose()
				schedule, _ = s.lead(24 * time.Hour)
			}
			pass(time.Minute)
			s.write(1)
			s.has(c.want)
			require.Equal(t, 1, schedule.Status().BrokenChains)
			require.NoError(t, schedule.Status().Err)
		})
	}
}

func TestABrokenChainIsReportedUntilItIsReplaced(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		schedule, _ := s.lead(time.Hour)
		s.write(2)
		s.inject(func(ctx context.Context, op string, do func() error) error {
			if strings.HasPrefix(op, "put") {
				sleep.For(ctx, time.Minute)
			}
			return do()
		})
		victim := s.catalog()[1]
		s.flip(victim, 0)
		pass(time.Minute)
		require.ErrorContains(t, schedule.Status().Err, victim.Name)
		require.Zero(t, schedule.Status().RecoveryPoint)
		pass(time.Minute)
		require.NoError(t, schedule.Status().Err)
	})
}

func TestAFailedReadOrALostHistoryIsNoDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.inject(func(_ context.Context, op string, do func() error) error {
			if op == "open" {
				return errDown
			}
			return do()
		})
		schedule, _ := s.lead(time.Hour)
		s.write(1)
		require.ErrorIs(t, schedule.Status().Err, errDown)
		s.oldest.Store(115)
		s.write(2)
		s.has("100 100-110 120 120-130")
		require.Zero(t, schedule.Status().BrokenChains)
	})
}

// endsEarly is a Store whose files break off after the bytes of an intact beginning.
type endsEarly struct {
	Store
	opens *atomic.Int64
}

func (s endsEarly) Open(ctx context.Context, name string) (io.ReadCloser, error) {
	s.opens.Add(1)
	f, err := s.Store.Open(ctx, name)
	if err != nil {
		return nil, err
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(f, costlyBytes+1), iotest.ErrReader(errDown)), f}, nil
}

// largeBackups is a Node whose backups have more than costlyBytes.
type largeBackups struct{ *model }

func (n largeBackups) Backup(ctx context.Context, w io.Writer, o Options) (snapshot.Header, snapshot.Footer, error) {
	h, _, err := n.model.Backup(ctx, io.Discard, o)
	if err != nil {
		return h, snapshot.Footer{}, err
	}
	file, err := snapshot.NewWriter(w, h)
	value := make([]byte, 256<<10)
	for i := 0; err == nil && i <= costlyBytes/len(value)+8; i++ {
		rand.Read(value)
		err = file.Write(snapshot.Record{Key: fmt.Appendf(nil, "kv:%06d", i), Value: value, Version: 1})
	}
	if err != nil {
		return h, snapshot.Footer{}, err
	}
	footer, err := file.Close()
	return h, footer, err
}

func TestACheckThatFailsLateBacksOff(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		var opens atomic.Int64
		schedule, _ := s.lead(time.Hour, func(schedule *Schedule) {
			schedule.Store = endsEarly{s, &opens}
			schedule.Node = largeBackups{s.model}
		})
		pass(2 * time.Minute)
		require.ErrorContains(t, schedule.Status().Err, errDown.Error())
		require.EqualValues(t, 7, opens.Load()) // at 0, 1, 3, 7, 15, 31 and 63 s
	})
}

func TestACopyOfTheClusterBeginsATimeline(t *testing.T) {
	// The disks are from index 110, and the original continues to 120.
	for name, reached := range map[string]uint64{"behind": 115, "at the same index": 120, "ahead": 125} {
		bubble.Run(t, name, func(t *testing.T) {
			s := newSite(t)
			s.lead(time.Hour)
			s.write(2)
			c := s.copy(110)
			c.addMarker(112) // a backup elsewhere, so that both have the same number of markers
			c.index.Store(reached)
			c.lead(time.Minute, func(schedule *Schedule) { schedule.Keep = 1 })
			c.write(7)
			s.write(1)
			s.has("100 100-110 110-120 120-130")
			index, err := c.restore(time.Time{})
			require.NoError(t, err)
			require.Equal(t, reached+70, index)
			_, err = s.catalog().Plan("c", time.Time{})
			require.ErrorIs(t, err, ErrSeveralClusters)
		})
	}
}

// The copy has a higher index and more markers, so only its state at the index of the backup
// differs.
func TestACopyThatHasPassedTheOriginalIsNoticed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.lead(time.Hour)
		s.write(1)
		c := s.copy(100)
		c.addMarker(105)
		c.addMarker(112)
		c.index.Store(115)
		c.lead(time.Hour)
		require.NotZero(t, c.timeline.Load(), "a new timeline")
		c.has("115")
		s.has("100 100-110")
	})
}

func TestTwoCopiesThatContinueOneChainAreNotMixed(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.lead(time.Hour)
		c := s.copy(100)
		c.lead(time.Hour)
		for range 3 { // both save increments with the same indexes
			c.index.Add(10)
			s.write(1)
		}
		all := s.catalog()
		_, err := all.Plan("", time.Time{})
		require.ErrorContains(t, err, "two copies")
		for _, site := range []*site{s, c} {
			end := all.where(func(i Info) bool { return i.Header.Marker == site.markerAt(130) }).Last()
			require.ErrorContains(t, err, "--until "+end.Time().Format(TimeLayout))
			chain, err := all.Plan("", end.Time())
			require.NoError(t, err)
			require.Len(t, chain, 4)
			for _, i := range chain {
				require.Equal(t, site.markerAt(i.Header.Index), i.Header.Marker)
			}
		}
		pass(time.Minute)
		require.NotEqual(t, s.origin(), c.origin())
		s.has("130")
		c.has("130")
	})
}

// manualRunner returns a runner that has saved and checked a full backup. The test runs its next
// steps.
func (s *site) manualRunner() *runner {
	runner := newRunner(&Schedule{
		Node: s.model, Store: s, Every: 7 * 24 * time.Hour, Mine: func() bool { return true },
		Log: hclog.NewNullLogger(), extra: rate.NewLimiter(1, 1),
	}, func() {})
	ctx := s.t.Context()
	require.NoError(s.t, errors.Join(runner.load(ctx), runner.saveFull(ctx), runner.check(ctx)))
	return runner
}

func TestSilentDamageIsFoundWithinADay(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		runner := s.manualRunner()
		s.flip(s.catalog()[0], 0)
		pass(verifyInterval + time.Second)
		require.NoError(t, runner.check(t.Context()))
		require.Equal(t, 1, runner.Status().BrokenChains)
	})
}

// With many files, most checks are short ones. They too must find a copy that continues the chain.
func TestAShortCheckFindsACopy(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		runner := s.manualRunner()
		runner.nextCheck = time.Now().Add(time.Hour)
		s.copy(105).lead(time.Hour)
		require.NoError(t, runner.check(t.Context()))
		require.NotZero(t, s.timeline.Load())
	})
}

// lagging is a Store that lists a file only two seconds after its time.
type lagging struct{ Store }

func (l lagging) List(ctx context.Context, prefix string) ([]Info, error) {
	files, err := l.Store.List(ctx, prefix)
	return Catalog(files).where(func(i Info) bool { return i.parseName() && time.Since(i.Time()) > 2*time.Second }), err
}

func TestAListingThatLagsIsNoDamage(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s := newSite(t)
		s.lead(time.Hour, func(schedule *Schedule) { schedule.Store = lagging{s} })
		s.write(1)
		s.has("100 100-110")
	})
}
