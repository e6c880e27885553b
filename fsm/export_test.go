package fsm

import "github.com/neogan74/konsul/fsm/command"

// SetRing makes the ring small, so that watchers have to read the history.
func (f *FSM) SetRing(events, bytes int) { f.hub.LimitRing(events, bytes) }

// RingBase is the index above which the ring holds everything.
func (f *FSM) RingBase() uint64 { return f.hub.RingBase() }

// Watchers returns the number of registered watchers.
func (f *FSM) Watchers() int { return f.hub.Watchers() }

// DeadlineFound reports whether the search for the next deadline is done.
func (f *FSM) DeadlineFound() bool { return f.deadlines[0].found() && f.deadlines[1].found() }

func (d *deadlines) found() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.known || d.none
}

// HasHandler reports whether entries of a type can be applied.
func HasHandler(ct command.Type) bool { return handlers[ct] != nil }

// HoldClock blocks all uses of the clock until release is called.
func (f *FSM) HoldClock() (release func()) {
	f.clock.mu.Lock()
	return f.clock.mu.Unlock
}

// LimitSavedRest sets the bytes above which a COMMIT reads the pieces of its restore again.
func (f *FSM) LimitSavedRest(bytes int) { f.maxSavedRest = bytes }
