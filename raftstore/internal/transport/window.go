package transport

import "time"

const (
	// MaxWindow bounds the exchanges that a Window lets overlap.
	MaxWindow = 16
	// distant is the round trip from which exchanges overlap. Below it, the larger batches of
	// exchanges that wait for each other are worth more than the time.
	distant = time.Millisecond
	// minWork is the least time that an exchange counts for besides its round trip. It limits
	// overlapping exchanges to about a thousand a second.
	minWork = time.Millisecond
	// timerSlack is how late Go's timers are on average in an idle process. A pause is shorter by
	// this time.
	timerSlack = 500 * time.Microsecond

	// A round trip is measured for long enough that a busy machine has a quiet moment. The time of
	// an exchange must follow a disk that becomes slow.
	roundTripPeriod = 10 * time.Second
	exchangePeriod  = 250 * time.Millisecond
)

// Window decides how many exchanges may be in flight together: as many as can wait for the network
// without waiting for each other. See "Distant nodes" in raftstore/internal/transport/DESIGN.md.
//
// For example, an exchange takes 50 ms, of which the round trip is 40 ms. The other 10 ms are work,
// such as a sync. So five exchanges may overlap, and one should begin every 10 ms.
//
// The zero value allows one exchange at a time. A Window is not safe for concurrent use.
type Window struct {
	took     shortest
	extra    int           // how many exchanges may join the first one
	interval time.Duration // between the beginnings of two exchanges that overlap

	inFlight int
	began    time.Time // of the newest exchange
	moved    time.Time // when an exchange last ended, or began alone
}

// Observe adapts the window to an exchange that has succeeded after took.
func (w *Window) Observe(took, roundTrip time.Duration) {
	w.took.add(took, exchangePeriod)
	w.extra = 0
	if roundTrip < distant {
		return
	}
	took = max(w.took.get(), minWork)
	work := max(took-roundTrip, took/MaxWindow, minWork)
	size := (took + work/2) / work // rounded to the nearest integer
	w.extra = int(size) - 1
	w.interval = took / size
}

// Overlaps reports whether more than one exchange may be in flight.
func (w *Window) Overlaps() bool { return w.extra > 0 }

// InFlight returns the number of exchanges that have begun and not ended.
func (w *Window) InFlight() int { return w.inFlight }

// Full reports whether the next exchange must wait for the end of another one. It also must if none
// has ended for twice the usual time: the cause may be a fault, which the next one would meet, too.
func (w *Window) Full() bool {
	if w.inFlight == 0 {
		return false
	}
	return w.inFlight > w.extra || time.Since(w.moved) > 2*w.took.get()
}

// Pause returns how long the next exchange should wait, so that those in flight are evenly spaced.
// Otherwise a burst would fill the window, and later requests would wait for most of a round trip.
func (w *Window) Pause() time.Duration {
	if w.inFlight == 0 {
		return 0
	}
	return max(w.interval-timerSlack-time.Since(w.began), 0)
}

// Begin counts an exchange that begins now.
func (w *Window) Begin() { w.BeginAfter(0) }

// BeginAfter counts an exchange that will begin after pause.
func (w *Window) BeginAfter(pause time.Duration) {
	w.began = time.Now().Add(pause)
	if w.inFlight == 0 {
		w.moved = w.began
	}
	w.inFlight++
}

// End counts an exchange that has ended, with or without success.
func (w *Window) End() {
	w.moved = time.Now()
	w.inFlight--
}

// RoundTrip estimates the time that the network alone needs for an exchange. It is not safe for
// concurrent use.
type RoundTrip struct{ took shortest }

// Observe records an exchange that needed no disk.
func (r *RoundTrip) Observe(took time.Duration) { r.took.add(took, roundTripPeriod) }

// Estimate returns the shortest recent exchange, or 0 before the first one.
func (r RoundTrip) Estimate() time.Duration { return r.took.get() }

// shortest has the shortest duration of the current period and of the previous one.
type shortest struct {
	current, previous time.Duration
	since             time.Time // the beginning of the current period
}

func (s *shortest) add(d, period time.Duration) {
	switch {
	case s.since.IsZero():
		*s = shortest{current: d, previous: d, since: time.Now()}
	case time.Since(s.since) >= period:
		*s = shortest{current: d, previous: s.current, since: time.Now()}
	default:
		s.current = min(s.current, d)
	}
}

func (s shortest) get() time.Duration { return min(s.current, s.previous) }
