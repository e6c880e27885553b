package raftstore_test

import (
	"testing"
	"time"

	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/raftstore/raftstoretest"
)

// Appends failed on all nodes at once for a moment (a quota, shared storage). The disks work
// again, but no node may campaign, and without a leader none appends.
func TestALeaderIsElectedAfterAppendsFailedEverywhere(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		c := raftstoretest.New(t, 3)
		for _, n := range c.Nodes { // a leader whose append fails steps down
			n.Store.SetFailing()
		}
		c.Leader().Isolate()
		time.Sleep(3 * time.Second)
		for _, n := range c.Nodes {
			n.Rejoin()
		}
		begin := time.Now()
		c.Leader()
		if took := time.Since(begin); took > 12*time.Second {
			t.Errorf("the election took %s", took)
		}
	})
}
