package mvcc

import (
	"testing"
	"time"
)

func TestTheTimeOfAnIndex(t *testing.T) {
	start := time.Now()
	second := func(n int) time.Time { return start.Add(time.Duration(n) * time.Second) }
	var a ages
	for _, s := range [][2]int{{0, 10}, {5, 20}, {10, 30}, {15, 30}, {500, 40}} {
		a.note(ageSample{at: second(s[0]), index: uint64(s[1])})
	}
	for index, want := range map[uint64]time.Time{10: {}, 20: {}, 21: second(10), 30: second(10), 35: {}, 41: second(502)} {
		if got := a.timeOf(index, second(502)); !got.Equal(want) {
			t.Errorf("index %d: %v, want %v", index, got, want)
		}
	}
}
