package raftstore

import (
	"testing"
	"time"

	"github.com/neogan74/konsul/raftstore/datadir"
	"github.com/neogan74/konsul/raftstore/disk"
	"github.com/neogan74/konsul/raftstore/internal/raftlog"
)

// A node whose disk is in trouble leaves campaigning to others, but not for ever: all nodes may
// have the same trouble.
func TestWhoMayCampaign(t *testing.T) {
	for name, c := range map[string]struct {
		trouble           func(*candidacy)
		now, asked, later bool // at once; at once because the leader asks; after StallTimeout
	}{
		"none":            {func(*candidacy) {}, true, true, true},
		"a failed append": {func(l *candidacy) { l.logs.FailedAt.Set(time.Now()) }, false, false, true},
		"no space for new data": {
			func(l *candidacy) { l.setLevel(disk.SpaceForDeletions, true) }, false, true, true,
		},
		"no space for any command":     {func(l *candidacy) { l.setLevel(disk.NoSpace, true) }, false, false, false},
		"another process as this node": {func(l *candidacy) { l.SetDuplicateID(true) }, false, false, false},
		"removed":                      {func(l *candidacy) { _ = l.id.SetRemoved(true) }, false, false, false},
		"not open yet":                 {func(l *candidacy) { l.up = make(chan struct{}) }, false, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			up := make(chan struct{})
			close(up)
			l := &candidacy{node: &node{id: new(datadir.Identity), disk: &disk.Monitor{}, logs: &raftlog.Log{}, up: up}}
			l.cfg.StallTimeout = time.Hour
			c.trouble(l)
			now, asked := l.mayCampaign(false), l.mayCampaign(true)
			time.Sleep(time.Millisecond)
			l.cfg.StallTimeout = 0
			if later := l.mayCampaign(false); now != c.now || asked != c.asked || later != c.later {
				t.Errorf("at once %v, asked %v, later %v", now, asked, later)
			}
		})
	}
}
