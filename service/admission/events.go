package admission

import (
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/neogan74/konsul/fsm"
	"github.com/neogan74/konsul/internal/fair"
)

// eventBudget bounds the memory of the events that watches are sending. Watches share records, so
// each record counts once. Beyond the limit the watches whose clients have been stalled for longest
// end; their clients can resume from the last event on a new connection. That also frees the memory
// for which other watches wait in fsm.Subscription.Next.
type eventBudget struct {
	limit, small int

	mu      sync.Mutex
	bytes   int
	records map[proto.Message]int // how many watches are sending each
	by      fair.Set[*holder]
}

// holder is a watch with the events that it is sending.
type holder struct {
	client Client
	events []fsm.Event
}

// newEventBudget returns a budget of limit bytes. Events of together at most small bytes do not
// count.
func newEventBudget(limit int64, small int) *eventBudget {
	return &eventBudget{limit: int(limit), small: small, records: make(map[proto.Message]int)}
}

// take counts the events that a watch is about to send to client, until release is called. large
// is false if they are too small to count.
func (h *eventBudget) take(client Client, tenant fair.Tenant, events []fsm.Event) (release func(), large bool) {
	size := 0
	for i := range events {
		_, shared := recordOf(&events[i])
		size += shared + ownSize(&events[i])
	}
	if size <= h.small {
		return func() {}, false
	}
	c := &holder{client, events}
	h.mu.Lock()
	h.by.Add(c, tenant, int64(size))
	h.count(events, 1)
	h.mu.Unlock()
	h.trim()
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		h.drop(c)
	}, true
}

// trim ends watches of stalled clients while the events take more than the limit.
func (h *eventBudget) trim() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for h.bytes > h.limit {
		longest, ok := longestStalled(&h.by, 0, func(c *holder) time.Duration { return c.client.Stalled() })
		if !ok {
			return
		}
		h.drop(longest)
		longest.client.Cut()
	}
}

// count adds by to the number of watches that send the events. The caller holds mu.
func (h *eventBudget) count(events []fsm.Event, by int) {
	for i := range events {
		shared, size := recordOf(&events[i])
		h.bytes += by * ownSize(&events[i])
		h.records[shared] += by
		switch {
		case h.records[shared] == 0:
			delete(h.records, shared)
			h.bytes -= size
		case h.records[shared] == 1 && by > 0:
			h.bytes += size
		}
	}
}

// recordOf returns the record of an event and its size in bytes; nil for a deletion.
func recordOf(e *fsm.Event) (shared proto.Message, size int) {
	switch {
	case e.Record != nil:
		return e.Record, len(e.Key) + len(e.Record.Value) + len(e.Record.Author)
	case e.Service != nil:
		return e.Service, proto.Size(e.Service)
	}
	return nil, 0
}

// ownSize returns the bytes of an event that count for each watch.
func ownSize(e *fsm.Event) int {
	if e.Deleted {
		return fsm.EventOverhead + len(e.Key)
	}
	return fsm.EventOverhead
}

func (h *eventBudget) drop(c *holder) {
	h.count(c.events, -1)
	c.events = nil
	h.by.Remove(c)
}
