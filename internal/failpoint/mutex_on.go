//go:build failpoints

package failpoint

import "sync"

// Mutex is a lock whose holder may reach a failpoint, and sleep there.
//
// The clock of a testing/synctest bubble stands still while a goroutine waits for a sync.Mutex, so
// such a sleep would never end. A wait for a sync.Cond lets the clock advance.
type Mutex struct {
	mu       sync.Mutex
	released sync.Cond
	held     bool
}

// Lock waits until the lock is free, and takes it.
func (m *Mutex) Lock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.released.L == nil {
		m.released.L = &m.mu
	}
	for m.held {
		m.released.Wait()
	}
	m.held = true
}

// TryLock takes the lock if it is free, and reports whether it did.
func (m *Mutex) TryLock() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	wasFree := !m.held
	m.held = true
	return wasFree
}

// Unlock releases the lock.
func (m *Mutex) Unlock() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.held = false
	m.released.Signal()
}

// RWMutex is Mutex in the place of a sync.RWMutex. Its readers exclude each other, too.
type RWMutex struct{ Mutex }

// RLock is Lock.
func (m *RWMutex) RLock() { m.Lock() }

// RUnlock is Unlock.
func (m *RWMutex) RUnlock() { m.Unlock() }
