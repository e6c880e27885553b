package admission

import (
	"net/http"
	"time"

	"github.com/neogan74/konsul/api/service/apierror"
	"github.com/neogan74/konsul/internal/fair"
)

// Ticket records what one request has taken from the pools. Its life is Open, any other methods,
// Finish and Close; then it can be opened for another request. It is not safe for concurrent use.
//
// A parameter tokenID is the id of the request's token; "" if it has none, or is not authorized
// yet.
type Ticket struct {
	pools *Pools
	// Other goroutines revoke claims, so Close must not overwrite these with the rest.
	buffers, decoded, retained claim
	ticketState
}

// ticketState is the part of a Ticket that Close clears.
type ticketState struct {
	request *http.Request
	writer  http.ResponseWriter
	client  Client
	exempt  bool
	owner   fair.Owner

	counted    counted
	endWaiting func() // nil if the request does not count for MaxWaiting
	hasTurn    bool
	slot       *slot // nil if the request is no job
	waited     time.Duration
	sizes      sizes
}

// NewTicket returns a closed ticket.
func (p *Pools) NewTicket() *Ticket { return &Ticket{pools: p} }

// Open assigns the ticket to a request, and returns the writer that the response must use. An
// exempt request, such as a health check, needs neither admission nor a turn. Its memory counts.
func (t *Ticket) Open(w http.ResponseWriter, r *http.Request, exempt bool) http.ResponseWriter {
	t.request = r
	t.exempt = exempt
	t.owner = fair.Client("", r.RemoteAddr)
	t.client, t.writer = clientOf(w, r)
	t.buffers.reset(t.pools.buffers, t.client)
	t.decoded.reset(t.pools.decoded, t.client)
	t.retained.reset(t.pools.retained, t.client)
	return t.writer
}

// Finish stops counting the request as in progress or as waiting. The request keeps its memory
// until Close, because the client may not have read the response yet.
func (t *Ticket) Finish() {
	if t.endWaiting != nil {
		t.endWaiting()
	}
	t.Leave()
}

// Close releases the memory of the request.
func (t *Ticket) Close() {
	t.buffers.release()
	t.decoded.release()
	t.retained.release()
	t.client.endRequest()
	t.ticketState = ticketState{}
}

// Owner returns for whom the request counts in shared pools.
func (t *Ticket) Owner() fair.Owner { return t.owner }

// Client returns the sender of the request. Unlike the ticket, other goroutines may use it.
func (t *Ticket) Client() Client { return t.client }

// AdmitConnection returns nil if the request's connection is within Config.MaxConnections. On an
// extra connection it waits for that for up to 2 s. After an error the connection should be closed.
func (t *Ticket) AdmitConnection() error {
	if t.exempt || t.client.awaitSlot(t.request.Context()) {
		return nil
	}
	return errTooManyConnections
}

// Admit counts the request as in progress for the node, its address and its token, and refuses it
// if one of them has too many. It does nothing if the request counts already.
func (t *Ticket) Admit(tokenID string) error {
	if t.exempt || t.counted.inFlight {
		return nil
	}
	if err := t.pools.requests.begin(&t.counted, addressOf(t.request.RemoteAddr)); err != nil {
		return err
	}
	return t.AdmitToken(tokenID)
}

// AdmitToken completes an Admit that came before the token was known. It does nothing if the
// request is not admitted yet.
func (t *Ticket) AdmitToken(tokenID string) error {
	t.owner.Group = tokenID
	return t.pools.requests.beginForToken(&t.counted, clientID{token: tokenID})
}

// Leave undoes Admit.
func (t *Ticket) Leave() { t.pools.requests.end(&t.counted) }

// BeginWait is for a watch or a blocking read, which uses only a connection and little memory while
// it waits. The request ends its turn, and counts for MaxWaiting instead of MaxInFlight until
// Finish. Call end after the wait.
func (t *Ticket) BeginWait(tokenID string) (end func(), err error) {
	if t.endWaiting == nil {
		t.endWaiting, err = t.pools.requests.wait(addressOf(t.request.RemoteAddr), clientID{token: tokenID})
		if err != nil {
			return nil, err
		}
	}
	t.Leave()
	t.EndTurn()
	begin := time.Now()
	return func() { t.waited += time.Since(begin) }, nil
}

// BeginJob takes one of the slots for a kind of job, without waiting. Call end to release it.
func (t *Ticket) BeginJob(j Job) (end func(), err error) {
	slot, err := t.pools.slots[j].take(t.client)
	t.slot = slot
	if err != nil {
		return nil, err
	}
	begin := time.Now()
	return func() {
		t.waited += time.Since(begin)
		slot.release()
	}, nil
}

// SlotLost reports whether another job has replaced this one because its client was silent.
func (t *Ticket) SlotLost() bool { return t.slot != nil && t.slot.lost.Load() }

// Waited returns the duration of the request's completed waits and jobs. It says nothing about the
// speed of the node, so the metrics leave it out.
func (t *Ticket) Waited() time.Duration { return t.waited }

// TakeTurn waits until the request may build its response. No budget counts a response before it
// is built, so the number of turns bounds that memory. The only error is apierror.ErrClientGone.
func (t *Ticket) TakeTurn() error {
	if t.hasTurn || t.exempt {
		return nil
	}
	select {
	case t.pools.turns <- struct{}{}:
		t.hasTurn = true
		return nil
	case <-t.request.Context().Done():
		return apierror.ErrClientGone
	}
}

// EndTurn lets another request build its response. Call it before anything that may wait, and when
// the handler has returned. It does nothing if the request has no turn.
func (t *Ticket) EndTurn() {
	if t.hasTurn {
		t.hasTurn = false
		<-t.pools.turns
	}
}

// WithoutTurn runs work that may wait. If the request has a turn, it ends it first, and takes a new
// one if work succeeds.
func (t *Ticket) WithoutTurn(work func() error) error {
	hadTurn := t.hasTurn
	t.EndTurn()
	if err := work(); err != nil || !hadTurn {
		return err
	}
	return t.TakeTurn()
}

// ExtendDeadlines replaces the connection's deadlines for a request that may wait for up to d.
func (t *Ticket) ExtendDeadlines(d time.Duration) {
	rc := http.NewResponseController(t.writer)
	// The recorder of a test has no deadlines.
	_ = rc.SetReadDeadline(time.Time{})
	_ = rc.SetWriteDeadline(time.Now().Add(d + t.pools.cfg.WriteTimeout))
}
