package request

import (
	"iter"
	"maps"
	"time"

	"github.com/neogan74/konsul/internal/registry"
	"github.com/neogan74/konsul/internal/security/acl"
)

const (
	// longAfter is the time from which a response is reviewed. Most responses end earlier, and
	// cost only a timer.
	longAfter = 100 * time.Millisecond
	// cutAfter is how long a response may continue after its review has failed. In this time a
	// watch sends the reason to a client that reads.
	cutAfter = 250 * time.Millisecond
)

// Receiver is the client of a response. Any goroutine may call its methods.
type Receiver interface {
	// Stalled reports whether the client has not read for longer than a normal pause.
	Stalled() bool
	// Cut ends the response so that the client gets an error.
	Cut()
}

// source describes what a response is made from. A field is nil if it does not apply.
type source struct {
	allowed *acl.Permissions // those for which a view was opened
	state   *registry.State
	shared  SharedMemory
}

// SharedMemory has the responses that several requests send.
type SharedMemory interface {
	// Crowded reports whether a further response may be refused because of the ones in use.
	Crowded() bool
}

// RespondWithPermissions declares that the response has what the caller may read now.
// Caller.Sending cuts a slow response when those permissions change.
func RespondWithPermissions(c *Caller) { c.source.allowed = c.who.Permissions }

// RespondFromState declares that the response keeps a state of the registry in memory; nil = it no
// longer does. Caller.Sending cuts a slow response when that state becomes too expensive.
func RespondFromState(c *Caller, state *registry.State) { c.source.state = state }

// RespondFromShared is RespondFromState for a shared response.
func RespondFromShared(c *Caller, shared SharedMemory) { c.source.shared = shared }

// longResponse is the part of a LongRequest that is sending. LongRequests.mu guards it.
type longResponse struct {
	source
	client        Receiver
	cutting, done bool
}

// Sending supervises a response until done is called. It cuts the response within a second when the
// token no longer allows the request, or when the response keeps memory that others need.
func (c *Caller) Sending(client Receiver) (done func()) {
	l, response := &c.gate.long, &longResponse{source: c.source, client: client}
	unlessDone := func(d time.Duration, fn func()) *time.Timer {
		return time.AfterFunc(d, func() {
			l.mu.Lock()
			defer l.mu.Unlock()
			if !response.done {
				fn()
			}
		})
	}
	r := newLongRequest(c, func(error) {
		if !response.cutting {
			response.cutting = true
			unlessDone(cutAfter, client.Cut)
		}
	})
	r.response = response
	begin := unlessDone(longAfter, func() { l.add(r) })
	return func() {
		if begin.Stop() {
			return
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		response.done = true
		l.remove(r)
	}
}

// Flowing reports whether r is sending to a client that reads. Call it inside LongRequests.All.
func (r *LongRequest) Flowing() bool { return r.response != nil && !r.response.client.Stalled() }

// ReviewResponses cuts the responses whose source must not be used any more.
func (l *LongRequests) ReviewResponses() {
	l.mu.Lock()
	defer l.mu.Unlock()
	reviewResponses(maps.Keys(l.open))
}

func reviewResponses(requests iter.Seq[*LongRequest]) {
	for r := range requests {
		if r.response != nil && r.response.mustEnd(r.who) {
			r.end(nil)
		}
	}
}

func (r *longResponse) mustEnd(who *acl.Identity) bool {
	if (r.allowed != nil && !who.Equal(r.allowed)) || (r.state != nil && r.state.Outdated()) {
		return true
	}
	needed := (r.state != nil && r.state.Contended()) || (r.shared != nil && r.shared.Crowded())
	return needed && r.client.Stalled()
}
