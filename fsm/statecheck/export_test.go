package statecheck

import (
	"time"

	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/snapshot"
)

// Checks says whether a kind of record has a check.
func Checks(kind keys.Kind) bool { return checks[kind] != nil }

// Bounds are the highest index and cluster time that a backup may have.
func Bounds(now time.Time) (index uint64, clock int64) { return snapshot.MaxIndex(now), maxTime(now) }
