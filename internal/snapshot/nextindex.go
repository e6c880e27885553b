package snapshot

import (
	"errors"
	"fmt"
	"time"
)

// ErrClock means that the wall clock is too far ahead to derive an index from it.
var ErrClock = errors.New("the clock of this machine is wrong")

const (
	// minClock and maxClock bound a plausible wall clock, in microseconds since 1970: the years
	// 2000 and 2100.
	minClock = 946_684_800_000_000
	maxClock = 4_102_444_800_000_000
	// maxLead is how far an index may be ahead of the clock.
	maxLead = 1 << 52

	// MaxNextIndex bounds every result of NextIndex. It leaves 4e14 indexes below 2^53, the limit
	// of exact integers in JavaScript.
	MaxNextIndex = maxLead + maxClock

	// Without a usable clock, indexes advance by fallbackSkip (79 days of 10,000 writes a second)
	// plus the clock modulo fallbackPeriod (13 days), so that a repeated restore advances further.
	fallbackSkip   = 1 << 36
	fallbackPeriod = 1 << 40
)

// NextIndex returns the index at which a cluster continues from the state h when later writes may
// be lost: in a restore, a recovery or a sync. It reads h.Index and h.CreatedAt (0 = unknown).
//
// The result is the wall clock now in microseconds since 1970. No cluster writes a million entries
// a second, so it is above all indexes of all earlier clusters. If h.Index was ahead of the clock
// at h.CreatedAt, the result keeps that lead. If now is evidently behind, NextIndex calls warn and
// advances by a fixed amount. The result is always above h.Index; "The next index" in
// internal/backup/DESIGN.md has the reasons.
//
// Errors: ErrClock after the year 2099; ErrCorrupt if the result would exceed MaxIndex.
func NextIndex(h Header, now time.Time, warn func(msg string, args ...any)) (uint64, error) {
	clock, date := micros(now), now.UTC().Format(time.RFC3339)
	if clock >= maxClock {
		return 0, fmt.Errorf("%w: it shows %s, and the next index depends on it: set the clock and try again",
			ErrClock, date)
	}
	created := micros(time.Unix(0, h.CreatedAt))
	if created < minClock {
		created = clock
	}
	known := min(h.Index, MaxNextIndex) // no sum overflows
	next := clock + excess(known, created)
	// The clock is usable if its distance to the known index exceeds its evident error.
	if clock < minClock || next <= known+excess(created, clock) {
		next = max(next, known+fallbackSkip+clock%fallbackPeriod)
		warn("the clock of this machine is behind the data, so a later restore may repeat indexes: "+
			"check the clock, and take a full backup",
			"clock", date, "data_index", h.Index, "next_index", next)
	}
	if limit := MaxIndex(now); next > limit {
		return 0, fmt.Errorf("%w: its index %d would continue at %d, above %d, "+
			"the highest index that a cluster can have reached", ErrCorrupt, h.Index, next, limit)
	}
	return next, nil
}

// MaxIndex is above the index of every cluster at the time now. It grows faster than indexes do,
// so a cluster that restored a backup at the bound can restore its own backups.
func MaxIndex(now time.Time) uint64 { return maxLead + min(micros(now), maxClock) }

func micros(t time.Time) uint64 { return uint64(max(t.UnixMicro(), 0)) } //nolint:forbidigo // a date

// excess returns by how much a exceeds b, or 0.
func excess(a, b uint64) uint64 { return a - min(a, b) }
