//go:build !failpoints

package failpoint

import "sync"

// Hit marks a place between two steps at which a test may kill or delay the process.
func Hit(string) {}

// On reports whether a step is to be skipped.
func On(string) bool { return false }

// Applying is called before an entry has any effect.
func Applying(Entry) {}

// Mutex is a lock whose holder may reach a failpoint.
type Mutex = sync.Mutex

// RWMutex is the same for a lock with readers.
type RWMutex = sync.RWMutex
