package mono

import (
	"testing"
	"time"
	"unsafe"

	"github.com/neogan74/konsul/internal/testkit/bubble"
)

// stepped returns the time that time.Now would return with the wall clock set d ahead: the
// monotonic reading is the same. No exported function makes such a time.
func stepped(at time.Time, d time.Duration) time.Time {
	wall := (*uint64)(unsafe.Pointer(&at)) // time.Time's first field: seconds from bit 30 on
	*wall += uint64(int64(d/time.Second) << 30)
	return at
}

func TestAStepOfTheWallClockChangesNoDuration(t *testing.T) {
	begin := time.Now()
	for _, step := range []time.Duration{0, time.Hour, -time.Hour, -24 * 365 * time.Hour} {
		at := stepped(begin, step)
		if at.Round(0).Sub(begin.Round(0)) != step {
			t.Fatalf("the wall clock is not off by %s", step)
		}
		var i Instant
		i.Set(at)
		got, ok := i.Since()
		if most := time.Since(begin); !ok || got < 0 || got > most {
			t.Errorf("wall clock off by %s: %s passed, %v; at most %s did", step, got, ok, most)
		}
	}
}

func TestNone(t *testing.T) {
	var i Instant
	if _, ok := i.Since(); ok || i.Longer(-time.Hour) {
		t.Error("a new instant is set")
	}
	i.Set(start) // an offset of 0 is not unset
	if !i.Longer(0) {
		t.Error("the first instant of the process counts as none")
	}
	i.Clear()
	if _, ok := i.Since(); ok {
		t.Error("a cleared instant is set")
	}
}

// The clock of a bubble lies before the start of the process.
func TestInABubble(t *testing.T) {
	bubble.Serial(t, func(t *testing.T) {
		var i Instant
		i.Set(time.Now())
		time.Sleep(time.Hour)
		if got, ok := i.Since(); !ok || got != time.Hour {
			t.Errorf("Since = %s, %v, want an hour", got, ok)
		}
	})
}
