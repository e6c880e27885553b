package raftstore

import (
	"github.com/neogan74/konsul/internal/snapshot"
	"github.com/neogan74/konsul/raftstore/restore"
)

// RestoreNeeds returns the free space that this node requires to restore a backup.
func (s *Store) RestoreNeeds(f snapshot.Footer) int64 { return s.restoreNeeds(restore.SpaceNeeded(f)) }
