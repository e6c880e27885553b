package raftstore

import (
	"math"
	"time"

	"github.com/neogan74/konsul/raftstore/disk"
)

// SavePatience is savePatience on a disk that is tight, or has no limit.
func (s *Store) SavePatience(tight bool) time.Duration {
	n := &node{db: s.db, disk: disk.NewMonitor("", disk.Limits{}, s.log)}
	if tight {
		n.disk = disk.NewMonitor(s.cfg.dir(), disk.Limits{Minimum: math.MaxInt64 / 8}, s.log)
	}
	return n.savePatience()
}
