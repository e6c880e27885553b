package admission

import (
	"context"
	"net/http"

	"github.com/neogan74/konsul/fsm"
)

// Small requests need no memory from the budgets, so that a flood of large ones cannot block them.
// All sizes are in bytes.
const (
	// SmallSize is the size up to which a body or a response is free.
	SmallSize = 4 << 10
	// smallResponse is a buffer of SmallSize and the data from which it was encoded.
	smallResponse = 2 * SmallSize
	// smallRetained is the size up to which Header and Retained together are free.
	smallRetained = 12 << 10
	// largeSize is the size from which a decoded body or a response waits behind smaller ones.
	largeSize = 256 << 10
)

// Use says what a request needs memory for. It determines the budget, and what [Ticket.Take] does
// when that budget is exhausted.
type Use int

// The uses that handlers and operations pass to Take.
const (
	// Retained is data that the request keeps until it ends, such as a compiled filter. The amounts
	// add up. Take fails at once, because blocking reads hold this memory for minutes.
	Retained Use = iota
	// Source is data that the request keeps while it sends, such as a value that it encodes in
	// pieces. The largest amount counts. It is added to the next Repeatable or Response, so Take
	// never fails. Data that is about as large as the response's buffer need not be reserved.
	Source
	// Planned is a response that does not exist yet. Reserve it before work that cannot be
	// repeated, such as a write with large results. The largest amount counts. Take releases the
	// worker slot and waits.
	Planned

	// Package api reserves the remaining uses, for all handlers.

	// Header is the target and the header of the request; see HeaderSize. It counts as Retained.
	Header
	// Body is a further part of the request's body. Take waits.
	Body
	// Decoded is the result of decoding the body; see DecodedSize. Take waits.
	Decoded
	// Repeatable is a response that the handler can build again. Take fails at once; see
	// AwaitRepeatable.
	Repeatable
	// Response is a response that has begun or cannot be built again. The largest amount counts.
	// The memory is allocated already, so Take does not wait: it exceeds the budget, and fails only
	// at twice its size.
	Response
	// ErrorText is the response for an error. Take treats it like a Response without a Source.
	ErrorText
)

// sizes has the amounts that a request has reserved with Take, in bytes.
type sizes struct {
	header   int
	retained int // with the header
	source   int
	response int // the part of Ticket.buffers that is for the response
	refused  int // of the Repeatable response that found no memory; 0 = none
}

// Take takes n bytes of memory for a use, until Close. A wait ends after Config.MemoryTimeout, or
// when the client disconnects. An error means that the node is overloaded, and is for the client.
func (t *Ticket) Take(use Use, n int) error {
	switch use {
	case Retained:
		return t.takeRetained(n)
	case Source:
		t.sizes.source = max(t.sizes.source, n)
		return nil
	case Planned:
		return t.takePlanned(n)
	case Header:
		t.sizes.header = n
		return t.takeRetained(n)
	case Body:
		return t.takeOrWait(&t.buffers, n)
	case Decoded:
		return t.takeDecoded(n)
	case Repeatable, Response:
		return t.takeResponse(use, n)
	case ErrorText:
		if n <= smallResponse || t.buffers.take(int64(n), overdraw) {
			return nil
		}
		return errNoMemory
	}
	panic("admission: unknown use of memory")
}

func (t *Ticket) takeRetained(n int) error {
	t.sizes.retained += n
	if t.sizes.retained <= smallRetained {
		return nil
	}
	missing := int64(t.sizes.retained) - t.retained.bytes.Load()
	if !t.retained.take(missing, atOnce) {
		return errNoMemory
	}
	return nil
}

func (t *Ticket) takePlanned(n int) error {
	if n <= t.sizes.response {
		return nil
	}
	t.ReleaseWorker()
	if err := t.takeOrWait(&t.buffers, n-t.sizes.response); err != nil {
		return err
	}
	t.sizes.response = n
	return nil
}

func (t *Ticket) takeDecoded(n int) error {
	if n <= SmallSize {
		return nil
	}
	if n > largeSize {
		t.decoded.lowPriority = true
	}
	return t.takeOrWait(&t.decoded, n)
}

func (t *Ticket) takeResponse(use Use, n int) error {
	total := t.sizes.source + n
	if total <= smallResponse {
		return nil
	}
	t.waits.writes.Store(false)
	missing := int64(total - t.sizes.response)
	if missing <= 0 {
		return nil
	}
	switch {
	case t.slot != nil: // there are few jobs, and they are expensive to repeat
		t.buffers.take(missing, force)
	case use == Repeatable:
		if !t.buffers.take(missing, inOrder) {
			t.sizes.refused = total
			return errNoMemory
		}
	default:
		if !t.buffers.take(missing, overdraw) {
			return errNoMemory
		}
	}
	t.sizes.response = total
	return nil
}

func (t *Ticket) takeOrWait(r *reservation, n int) error {
	if r.take(int64(n), inOrder) { // the usual case allocates no context
		return nil
	}
	ctx, cancel := context.WithTimeout(t.request.Context(), t.pools.cfg.MemoryTimeout)
	defer cancel()
	// The request may lose its memory in another budget meanwhile.
	stop := t.OnRevoke(func(error) { cancel() })
	granted := r.wait(ctx, int64(n))
	stop()
	switch {
	case r.lost.Load():
		return ErrSlowBody
	case !granted || t.MemoryLost() || t.decoded.lost.Load():
		return errNoMemory
	}
	return nil
}

// RepeatableRefused reports whether a Repeatable response has found no memory. It stays true after
// AwaitRepeatable.
func (t *Ticket) RepeatableRefused() bool { return t.sizes.refused > 0 }

// AwaitRepeatable waits for the memory of the Repeatable response that was refused. The caller
// drops the response first, and afterwards runs the handler again, which reserves its Source and
// Retained data anew.
func (t *Ticket) AwaitRepeatable() error {
	t.sizes.source = 0
	t.sizes.retained = t.sizes.header
	// One change can wake thousands of blocking reads. Other requests must not wait behind them.
	if t.waited > 0 || t.sizes.refused >= largeSize {
		t.buffers.lowPriority = true
	}
	return t.takePlanned(t.sizes.refused)
}

// ReleaseBuffers releases the memory of the body and the response before the request ends, for
// example when a stream becomes idle.
func (t *Ticket) ReleaseBuffers() {
	t.sizes.source = 0
	t.sizes.response = 0
	t.buffers.release()
}

// MemoryLost reports whether other requests have taken the memory of the body or the header.
func (t *Ticket) MemoryLost() bool { return t.buffers.lost.Load() || t.retained.lost.Load() }

// RetainsUncounted reports whether the request keeps a Header or Retained data for which it has
// found no memory. Such a request must not wait for its client.
func (t *Ticket) RetainsUncounted() bool {
	return t.sizes.retained > smallRetained && t.retained.bytes.Load() == 0
}

// FlushIfLarge sends the rest of an HTTP/2 response whose request retains much memory. Call it
// before Close: afterwards net/http would keep the header outside the budget, for as long as the
// client does not read. It returns false if there is no memory for the wait, and the stream must
// then be reset.
func (t *Ticket) FlushIfLarge() bool {
	if t.request.ProtoMajor < 2 || t.sizes.retained <= smallRetained {
		return true
	}
	missing := int64(t.sizes.retained) - t.retained.bytes.Load()
	if missing > 0 && !t.retained.take(missing, overdraw) {
		return false
	}
	_ = http.NewResponseController(t.writer).Flush()
	return true
}

// TakeEvents takes the memory of the events that a watch is about to send, until release is called.
// It needs the events instead of their size, because a record counts once for all watches. large is
// false if they are too small to count.
func (t *Ticket) TakeEvents(events []fsm.Event) (release func(), large bool) {
	return t.pools.events.take(t.client, t.tenant, events)
}

// TrimEvents ends the watches of stalled clients while the events of all watches exceed their
// budget.
func (t *Ticket) TrimEvents() { t.pools.events.trim() }
