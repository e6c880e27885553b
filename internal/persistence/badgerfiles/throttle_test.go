package badgerfiles

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/dgraph-io/badger/v4"
)

func TestCompactionsTakeTurns(t *testing.T) {
	var published atomic.Uint64
	p := NewThrottle(&published, nil, 3)
	now := time.Unix(1, 0)
	took := 20 * time.Millisecond
	if pause := p.pause(now, took); pause != 0 {
		t.Errorf("without writes: %v", pause)
	}
	published.Add(1)
	for i := 1; i <= 3; i++ { // three parts at the same time
		if pause, want := p.pause(now, took), time.Duration(float64(i)*pauseFactor*float64(took)); pause != want {
			t.Errorf("part %d pauses %v, want %v", i, pause, want)
		}
	}
	if pause := p.pause(now, time.Hour); pause != maxPause {
		t.Errorf("after a long table: %v", pause)
	}
	if pause := p.pause(now.Add(writesEnded+1), took); pause != 0 {
		t.Errorf("a while after the last write: %v", pause)
	}
}

// Compactions must not pause when level zero has so many tables that writes wait.
func TestCompactionsDoNotPauseWhileWritesWait(t *testing.T) {
	for start := 1; start < 20; start++ {
		if limit, stall := pauseLimit(start), 3*start; limit >= stall {
			t.Errorf("%d tables start a compaction, %d make writes wait: pauses below %d", start, stall, limit)
		}
	}
}

func TestCompactionsWaitForSpace(t *testing.T) {
	closing := make(chan struct{})
	p := NewThrottle(new(atomic.Uint64), closing, 3)
	p.Opened(new(badger.DB))
	checks := 0
	p.DiskFull = func() bool { checks++; return checks != 3 }
	p.beforeTable(0, 0)
	if checks != 3 {
		t.Errorf("the table is written after %d checks; the third finds free space", checks)
	}
	close(closing)
	p.beforeTable(0, 0) // returns although the disk is full
}
