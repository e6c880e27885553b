package raftstore

import (
	"testing"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/neogan74/konsul/raftstore/datadir"
)

// Only a member that leaves the configuration was removed. A node that has just joined applies
// older configurations first.
func TestRemovalIsFoundInTheLog(t *testing.T) {
	id, err := datadir.Load("", "n1")
	if err != nil {
		t.Fatal(err)
	}
	with := Configuration([]Server{{ID: "n1", Voter: true}, {ID: "n2", Voter: true}})
	without := Configuration([]Server{{ID: "n2", Voter: true}})
	m := &removal{node: &node{id: id, log: hclog.NewNullLogger()}}
	for i, step := range []struct {
		conf    raft.Configuration
		removed bool
	}{{without, false}, {with, false}, {without, true}, {without, true}, {with, false}} {
		m.applied(step.conf)
		if m.Removed() != step.removed {
			t.Fatalf("after configuration %d: removed %v", i, m.Removed())
		}
	}
}
