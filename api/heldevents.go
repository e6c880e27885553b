package api

import (
	"sync"
	"time"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/persistence/record"
)

// heldEvents bounds the memory of the events that watches are sending. Watches share values, so each value
// counts once. Beyond the limit the watches whose clients have been silent for longest end; their clients
// can resume from the last event on a new connection. That also frees the memory for which other watches
// wait in fsm.Subscription.Next.
type heldEvents struct {
	limit int

	mu     sync.Mutex
	bytes  int
	values map[*record.KV]int // how many watches are sending each
	by     map[*call][]fsm.Event
}

func newHeldEvents(limit int64) *heldEvents {
	return &heldEvents{limit: int(limit), values: make(map[*record.KV]int), by: make(map[*call][]fsm.Event)}
}

// hold counts the events that c is about to send; release ends that.
func (h *heldEvents) hold(c *call, events []fsm.Event) (release func()) {
	size := 0
	for i := range events {
		size += events[i].Overhead() + len(events[i].Record.GetValue())
	}
	if size <= usualSize {
		return func() {}
	}
	h.mu.Lock()
	h.by[c] = events
	h.count(events, 1)
	h.mu.Unlock()
	h.trim()
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.drop(c)
	}
}

// trim ends watches of silent clients while the events take more than the limit.
func (h *heldEvents) trim() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.bytes > h.limit && h.endLongestSilent() {
	}
}

// count adds by to the number of watches that send the events. The caller holds mu.
func (h *heldEvents) count(events []fsm.Event, by int) {
	for i := range events {
		h.bytes += by * events[i].Overhead()
		kv := events[i].Record
		if kv == nil {
			continue
		}
		switch h.values[kv] += by; {
		case h.values[kv] == 0:
			delete(h.values, kv)
			h.bytes -= len(kv.Value)
		case h.values[kv] == 1 && by > 0:
			h.bytes += len(kv.Value)
		}
	}
}

func (h *heldEvents) drop(c *call) {
	h.count(h.by[c], -1)
	delete(h.by, c)
}

// endLongestSilent reports whether there was a watch to end.
func (h *heldEvents) endLongestSilent() bool {
	var longest *call
	var most time.Duration
	for c := range h.by {
		if silent := c.conn.Silent(); silent > most {
			longest, most = c, silent
		}
	}
	if longest == nil {
		return false
	}
	h.drop(longest)
	longest.conn.Cut()
	return true
}
