package history

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/clock/sleep"
	"github.com/neogan74/konsul/internal/persistence/changelog"
)

const (
	// askAgainAfter is the pause before Fill asks for a gap that no member could fill.
	askAgainAfter = 5 * time.Second
	// stallAfter is how long a copy counts as advancing after its last page.
	stallAfter = 3 * askAgainAfter
	// maxBrokenCopies is how often the copy of a segment may break off before its pages stop
	// counting as progress. Otherwise a node that cannot store it would be fetching forever.
	maxBrokenCopies = 3
	// Each further one doubles the pause before the next attempt, up to maxDoublings times: 160 s.
	maxDoublings = 5
)

// copyState says how the copy from other members proceeds.
type copyState struct {
	mu         sync.Mutex // also held while History.fetching changes
	unfinished bool       // see CopyUnfinished
	expected   bool       // ExpectCopy has found a gap that Fill has not seen yet
	advanced   time.Time  // when the copy began, or received its last page
}

// attempts is what Fill remembers about the gap of one log.
type attempts struct {
	// Fill has last asked for the gap that ends at end, at the time at.
	end changelog.Position
	at  time.Time
	// failed is set if a member may have had more than it sent then.
	failed bool
	// broken counts the copies that broke off since the last complete segment.
	broken int
}

// pause returns the time after which Fill asks for the same gap again.
func (a *attempts) pause() time.Duration {
	b := sleep.Backoff{First: askAgainAfter, Limit: askAgainAfter << maxDoublings}
	return b.At(a.broken - maxBrokenCopies)
}

// ExpectCopy sets Report.Fetching and CopyUnfinished if the history has a gap, so that it does not
// look complete before Fill has asked for it.
func (h *History) ExpectCopy() {
	for _, l := range h.logs() {
		if _, _, found := l.Gap(h.Recorded()); found {
			h.copy.mu.Lock()
			h.copy.expected = true
			h.copy.unfinished = true
			h.fetching.Store(true)
			h.copy.mu.Unlock()
		}
	}
}

// CopyUnfinished reports whether a copy has begun, and a member may still have changes that this
// node lacks. Unlike Report.Fetching, it stays true while that member does not respond.
func (h *History) CopyUnfinished() bool {
	h.copy.mu.Lock()
	defer h.copy.mu.Unlock()
	return h.copy.unfinished
}

// Fill copies the changes that this node lacks from other members, as far as they have them
// and the limits allow. Each function sends a request to Serve on one member. One goroutine
// at a time may call Fill; it is cheap if nothing is missing.
func (h *History) Fill(members []changelog.Fetch) {
	h.beginFill()
	finished := true
	for number, l := range h.logs() {
		filled := h.fillLog(l, byte(number), members)
		finished = finished && filled
	}
	h.endFill(finished)
}

// beginFill begins an expected copy. The time until now is no stall: the node had to catch up.
func (h *History) beginFill() {
	h.copy.mu.Lock()
	defer h.copy.mu.Unlock()
	if !h.copy.expected {
		return
	}
	h.copy.expected = false
	h.copy.advanced = time.Now()
	for _, l := range h.logs() {
		l.asked = attempts{}
	}
}

func (h *History) noteProgress() {
	h.copy.mu.Lock()
	defer h.copy.mu.Unlock()
	h.copy.advanced = time.Now()
	h.copy.unfinished = true
	h.fetching.Store(true)
}

func (h *History) endFill(finished bool) {
	h.copy.mu.Lock()
	defer h.copy.mu.Unlock()
	switch {
	case h.copy.expected: // a snapshot has left a new gap meanwhile
	case finished:
		h.copy.unfinished = false
		h.fetching.Store(false)
	case time.Since(h.copy.advanced) > stallAfter:
		h.fetching.Store(false)
	}
}

// fillLog is Fill for one log. It is finished if no gap remains, or if each member has responded
// that it lacks the end of the gap too.
func (h *History) fillLog(l *namedLog, number byte, members []changelog.Fetch) (finished bool) {
	_, end, found := l.Gap(h.Recorded())
	if !found {
		return true
	}
	if end == l.asked.end && time.Since(l.asked.at) < l.asked.pause() {
		return !l.asked.failed
	}
	l.asked.failed = false
	tooThin := h.askEach(l, number, members, false)
	h.askEach(l, number, tooThin, true)
	l.asked.end = end
	l.asked.at = time.Now()
	// If the end has moved, the first members were not asked for the new one.
	_, end, found = l.Gap(h.Recorded())
	return !found || (end == l.asked.end && !l.asked.failed)
}

// askEach copies from one member after the other. It returns those whose segments are too thin to
// take while another member may have more; see changelog.Log.Fill.
func (h *History) askEach(
	l *namedLog, number byte, members []changelog.Fetch, lastResort bool,
) (tooThin []changelog.Fetch) {
	for _, member := range members {
		fetch := func(request []byte) ([]byte, error) { return member(append([]byte{number}, request...)) }
		err := h.fillFrom(l, fetch, lastResort)
		if errors.Is(err, changelog.ErrTooThin) {
			tooThin = append(tooThin, member)
		} else if err != nil {
			h.log.Debug("cannot copy a part of the history from a member", "log", l.name, "error", err)
			l.asked.failed = true
		}
	}
	return tooThin
}

// fillFrom copies segments from one member until it has no more.
func (h *History) fillFrom(l *namedLog, fetch changelog.Fetch, lastResort bool) error {
	for {
		from, to, found := l.Gap(h.Recorded())
		if !found {
			return nil
		}
		begun, err := h.copySegment(l, from, to, fetch, lastResort)
		switch {
		case err == nil:
			h.noteProgress()
			l.asked.broken = 0
			h.log.Info("copied a part of the history from a member",
				"log", l.name, "oldest_index", l.OldestQuiet(h.Recorded()))
		case errors.Is(err, changelog.ErrTooThin):
			return err
		case begun:
			l.asked.broken++
			return err
		case errors.Is(err, changelog.ErrMissing):
			return nil
		default:
			return err
		}
	}
}

// copySegment copies the last segment of a gap, and reports whether the log has accepted a page.
// Each page is progress, because a segment can take minutes on a slow link.
func (h *History) copySegment(
	l *namedLog, from, to changelog.Position, fetch changelog.Fetch, lastResort bool,
) (begun bool, err error) {
	requests := 0
	err = l.Fill(from, to, func(request []byte) ([]byte, error) {
		requests++
		begun = requests > 1
		if begun && l.asked.broken < maxBrokenCopies {
			h.noteProgress()
		}
		return fetch(request)
	}, lastResort)
	return begun, err
}

// Serve responds to a request of Fill on another member. The response has values in
// the clear, so the caller must have checked the membership.
func (h *History) Serve(ctx context.Context, request []byte) ([]byte, error) {
	logs := h.logs()
	if len(request) == 0 || int(request[0]) >= len(logs) {
		return nil, errors.New("the request for the history names no log")
	}
	upTo := h.engine.Published()
	if err := h.Wait(ctx, upTo); err != nil {
		return nil, err
	}
	return logs[request[0]].Serve(ctx, request[1:], upTo)
}
