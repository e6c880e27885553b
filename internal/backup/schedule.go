package backup

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/go-hclog"
	"golang.org/x/sync/singleflight"
	"golang.org/x/time/rate"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/security/encryption"
)

// Schedule saves full backups and increments in a store, on the node for which Mine is true. It
// verifies them and removes old ones. Its methods are safe for concurrent use.
type Schedule struct {
	Node  Node
	Store Store
	// Keys encrypt the backups; nil for none.
	Keys *encryption.FileKeys
	// Every is the interval of full backups, by the wall clock. 0 turns the schedule off.
	Every time.Duration
	// Increment is the interval of increments; 0 for none.
	Increment time.Duration
	// Keep is the number of full backups that stay, with their increments; 0 for all.
	Keep int
	Log  hclog.Logger

	// Mine reports whether this node saves the backups at the moment.
	Mine func() bool

	listing singleflight.Group
	extra   *rate.Limiter // limits the full backups that start a new chain
	// verified has the result of reading each file. Only the check of the current runner changes
	// it, and holds mu for that.
	verified map[Info]verification

	mu     sync.Mutex
	status Status       // without Err
	began  time.Time    // when the current runner started; zero without one
	errs   [tasks]error // of the last try of each task of the current runner
	broken error        // why the newest chain cannot be restored, until a new one has begun
}

// Status is the state of the schedule on one node. The times are zero until the node saves the
// backups, and stay when another node takes over.
type Status struct {
	// LastFull is the time of the newest full backup.
	LastFull time.Time
	// RecoveryPoint is the time up to which the store has all writes. With increments it also
	// advances while no data changes.
	RecoveryPoint time.Time
	// Timeline is the one in which this node has last run the schedule.
	Timeline uint32
	// BrokenChains counts the chains that this node has replaced because a restore would fail.
	BrokenChains int
	// Err is not nil while the backups of this node fail or are late.
	Err error
}

// minLate is the minimum age of the recovery point that counts as late.
const minLate = 10 * time.Second

// Status returns the current state. It does not wait for the store.
func (s *Schedule) Status() Status {
	s.mu.Lock()
	defer s.mu.Unlock()
	status := s.status
	if s.began.IsZero() {
		return status
	}
	age := min(time.Since(s.began), time.Since(status.RecoveryPoint))
	if err := cmp.Or(cmp.Or(s.errs[:]...), s.broken); err != nil {
		status.Err = fmt.Errorf("scheduled backups fail: %w", err)
	} else if s.Increment > 0 && age > max(3*s.Increment, minLate) {
		status.Err = fmt.Errorf("scheduled backups are late: none has reached %s for %v",
			s.Store, age.Round(time.Second))
	}
	return status
}

// rangesTimeout bounds the listing of Ranges.
const rangesTimeout = 20 * time.Second

// Ranges lists the scheduled backups of all clusters in the store. Concurrent calls share one
// listing, and must not change the result.
func (s *Schedule) Ranges(ctx context.Context) ([]Range, error) {
	listed := s.listing.DoChan("", func() (any, error) {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rangesTimeout)
		defer cancel()
		all, _, err := listNames(ctx, s.Store, scheduledPrefix)
		return newCatalog(all).Ranges(), err
	})
	select {
	case r := <-listed:
		return r.Val.([]Range), r.Err
	case <-ctx.Done():
		return []Range{}, ctx.Err()
	}
}

// mineInterval is the interval of the calls of Mine.
const mineInterval = 250 * time.Millisecond

// extraBurst is how many full backups may start a new chain in quick succession. After them the
// limit is one an hour, or the regular interval if that is shorter.
const extraBurst = 8

// Run works until ctx ends. Call it once.
func (s *Schedule) Run(ctx context.Context) {
	s.extra = rate.NewLimiter(rate.Every(min(time.Hour, s.Every)), extraBurst)
	for s.Every > 0 && sleep.For(ctx, mineInterval) == nil {
		if s.Mine() {
			s.runWhileMine(ctx)
		}
	}
}

// runWhileMine starts a runner, which saves backups until Mine is false or it ends itself.
func (s *Schedule) runWhileMine(ctx context.Context) {
	ctx, end := context.WithCancel(ctx)
	s.locked(func() { s.began, s.broken = time.Now(), nil })
	var wg sync.WaitGroup
	wg.Go(func() { newRunner(s, end).run(ctx) })
	for sleep.For(ctx, mineInterval) == nil {
		if !s.Mine() {
			end()
		}
	}
	wg.Wait()
	s.locked(func() { s.began, s.errs = time.Time{}, [tasks]error{} })
}

func (s *Schedule) locked(fn func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fn()
}
