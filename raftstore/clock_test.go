package raftstore

import (
	"testing"
	"time"
)

func TestClusterClock(t *testing.T) {
	now := time.Now()
	c := &clusterClock{node: &node{cfg: Config{now: func() time.Time { return now }}}}
	if _, ok := c.at(3); ok {
		t.Fatal("a time before any office")
	}
	c.begin(3, 1000, false)
	now = now.Add(50)
	if at, ok := c.at(3); !ok || at != 1050 {
		t.Fatalf("%d, %v", at, ok)
	}
	for _, term := range []uint64{0, 2, 4} {
		if _, ok := c.at(term); ok {
			t.Errorf("term %d has the clock of term 3", term)
		}
	}
	now = now.Add(-time.Hour) // no monotonic clock does that
	if at, _ := c.at(3); at != 1000 {
		t.Errorf("the clock went back to %d", at)
	}
	c.begin(7, 2000, false)
	if at, ok := c.at(7); !ok || at != 2000 {
		t.Errorf("%d, %v", at, ok)
	}
}

// The pause of a process does not shorten leases that could not be renewed meanwhile.
func TestAPauseHardlyCounts(t *testing.T) {
	now := time.Now()
	c := &clusterClock{node: &node{cfg: Config{now: func() time.Time { return now }}}}
	c.begin(1, 0, false)
	for range 10 {
		now = now.Add(tickEvery)
		c.at(1)
	}
	now = now.Add(time.Hour)
	for range 3 {
		if at, _ := c.at(1); at != int64(10*tickEvery+maxGap) {
			t.Fatalf("after a pause it is %v", time.Duration(at))
		}
	}
	now = now.Add(tickEvery)
	if at, _ := c.at(1); at != int64(11*tickEvery+maxGap) {
		t.Fatalf("it goes on at %v", time.Duration(at))
	}
}

func TestRetryPauseIsBounded(t *testing.T) {
	last := time.Duration(0)
	for failures := 1; failures < 100; failures++ {
		p := retryPause(failures)
		if p < last || p > tickRetryMax || p < tickRetry {
			t.Fatalf("pause %s after %d failures", p, failures)
		}
		last = p
	}
}
