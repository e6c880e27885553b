package history

import (
	"context"
	"errors"
	"time"

	"github.com/neogan74/konsul/internal/persistence/changelog"
)

// askAgainAfter is the pause before Fill asks for a gap that no member could fill.
const askAgainAfter = 5 * time.Second

// Fill copies the changes that this node lacks from other members, as far as they have them
// and the limits allow. Each function sends a request to Serve on one member. One goroutine
// at a time may call Fill; it is cheap if nothing is missing.
func (h *History) Fill(members []changelog.Fetch) {
	defer h.fetching.Store(false)
	for number, l := range h.logs() {
		_, end, found := l.Gap(h.Recorded())
		if !found || (end == l.askedFor && time.Since(l.askedAt) < askAgainAfter) {
			continue
		}
		for _, fetch := range members {
			h.fillFrom(l, func(request []byte) ([]byte, error) { return fetch(append([]byte{byte(number)}, request...)) })
		}
		l.askedFor = end
		l.askedAt = time.Now()
	}
}

// fillFrom copies segments from one member until it has no more.
func (h *History) fillFrom(l *namedLog, fetch changelog.Fetch) {
	for {
		from, to, found := l.Gap(h.Recorded())
		if !found {
			return
		}
		if err := l.Fill(from, to, fetch); err != nil {
			h.log.Debug("cannot copy a part of the history from a member", "log", l.name, "before_index", to.Index, "error", err)
			return
		}
		h.fetching.Store(true)
		h.log.Info("copied a part of the history from a member", "log", l.name, "oldest_index", h.oldest(l, h.Recorded()))
	}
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
