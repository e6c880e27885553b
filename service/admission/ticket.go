package admission

import (
	"context"
	"errors"
	"net/http"
	"sync"
	"time"

	"github.com/neogan74/konsul/internal/fair"
	"github.com/neogan74/konsul/service/apierror"
)

// Ticket records what one request has taken from the pools. Call Finish and then Close when the
// request ends. It is not safe for concurrent use.
type Ticket struct {
	pools   *Pools
	request *http.Request
	writer  http.ResponseWriter
	client  Client
	exempt  bool
	tenant  fair.Tenant

	// Other goroutines may revoke these.
	buffers, decoded, retained reservation
	inFlight, waiting, worker  poolSlot

	waits  interrupter
	slot   *slot // nil if the request is not a job
	waited time.Duration
	sizes  sizes
}

// poolSlot is a ticket's slot in a pool that counts requests.
type poolSlot struct {
	pool        *fair.Pool
	reservation fair.Reservation
	taken       bool
}

// take takes the slot unless the ticket has it. If the pool is full and the tenant has used its
// share, take returns refusal. With a nil refusal it waits instead.
func (p *poolSlot) take(t *Ticket, refusal error) (err error) {
	if p.taken {
		return nil
	}
	p.reservation.Tenant = t.tenant
	if refusal == nil {
		err = p.pool.Wait(t.request.Context(), &p.reservation)
	} else {
		err = p.pool.Take(t.request.Context(), &p.reservation)
	}
	switch {
	case errors.Is(err, fair.ErrShare):
		return refusal
	case err != nil:
		return apierror.ErrClientGone
	}
	p.taken = true
	return nil
}

func (p *poolSlot) release() {
	if p.taken {
		p.taken = false
		p.pool.Release(&p.reservation)
	}
}

// NewTicket returns the ticket of a request, and the writer that the response must use. An exempt
// request, such as a health check, needs neither admission nor a worker slot. Its memory counts.
func (p *Pools) NewTicket(w http.ResponseWriter, r *http.Request, exempt bool) (*Ticket, http.ResponseWriter) {
	t := &Ticket{pools: p, request: r, exempt: exempt, tenant: fair.Client("", r.RemoteAddr)}
	t.client, t.writer = clientOf(w, r)
	t.waits.writes.Store(r.Method != http.MethodGet && r.Method != http.MethodHead)
	t.buffers.init(p.buffers, t.client, t.tenant)
	t.buffers.waits = &t.waits
	t.decoded.init(p.decoded, t.client, t.tenant)
	t.decoded.waits = &t.waits
	t.retained.init(p.retained, t.client, t.tenant)
	t.retained.waits = &t.waits
	t.inFlight.pool = p.inFlight
	t.inFlight.reservation.Size = 1
	t.worker.pool = p.workers
	t.waiting.pool = p.waiting
	t.waiting.reservation.Revoke = func() { t.waits.interrupt(errTooManyWaiting) }
	return t, t.writer
}

// Finish stops counting the request as in progress or as waiting. The request keeps its memory
// until Close, because the client may not have read the response yet.
func (t *Ticket) Finish() {
	t.waiting.release()
	t.Leave()
}

// Close releases the memory of the request.
func (t *Ticket) Close() {
	t.buffers.release()
	t.decoded.release()
	t.retained.release()
	t.client.endRequest()
}

// Tenant returns for whom the request counts in shared pools.
func (t *Ticket) Tenant() fair.Tenant { return t.tenant }

// Client returns the sender of the request. Unlike the ticket, other goroutines may use it.
func (t *Ticket) Client() Client { return t.client }

// Examine assigns a connection without a token to the token whose name knownName returns. Call
// it before the request waits for anything, because the listener may accept no other connection
// until then. knownName must not wait either.
func (t *Ticket) Examine(knownName func() string) {
	c, _ := t.client.(*conn)
	if c != nil && c.tenant.Load().Group == "" {
		c.examined(fair.Tenant{Group: knownName(), Member: t.tenant.Member})
	}
}

// SetName makes the request count for the name of a verified token. Until then it counts as one
// without a token. Call it before Accept, or a flood of such requests could get it refused.
func (t *Ticket) SetName(name string) {
	t.tenant.Group = name
	t.updateTenant()
}

// Separate makes the requests of one kind a tenant of their own, as if they came from another
// address. So they have their own rate, and their own part of their token's share. Call it before
// Accept. kind must not come from the client, which could otherwise invent tenants.
func (t *Ticket) Separate(kind string) {
	t.tenant.Member += " " + kind
	t.updateTenant()
}

func (t *Ticket) updateTenant() {
	t.buffers.setTenant(t.tenant)
	t.decoded.setTenant(t.tenant)
	t.retained.setTenant(t.tenant)
}

// Accept counts the request for the rate of its tenant, and its connection for the tenant's share.
// On an extra connection it waits for a regular slot for up to 2 s; without one, the connection is
// closed after the response. Call it once.
func (t *Ticket) Accept() error {
	if t.exempt {
		return nil
	}
	hasSlot := t.client.awaitSlot(t.request.Context(), t.tenant)
	if !hasSlot {
		t.writer.Header().Set("Connection", "close")
		return errTooManyConnections
	}
	return t.CountRate()
}

// CountRate counts one operation for the rate of the request's tenant.
func (t *Ticket) CountRate() error {
	withinRate := t.pools.rates.allow(t.tenant)
	if !withinRate {
		return errClientRate
	}
	return nil
}

// Admit counts the request as in progress, unless it counts already. If the node has too many, a
// tenant that has used its share is refused, and any other waits until the next request ends.
func (t *Ticket) Admit() error {
	if t.exempt {
		return nil
	}
	return t.inFlight.take(t, errTooManyRequests)
}

// AdmitOperations is Admit for a request that counts as n requests in progress.
func (t *Ticket) AdmitOperations(n int) error {
	t.Leave()
	t.inFlight.reservation.Size = int64(n)
	return t.Admit()
}

// Leave undoes Admit. Call it before anything whose duration the client decides, because a request
// in progress cannot be revoked.
func (t *Ticket) Leave() { t.inFlight.release() }

// OnRevoke registers the function that ends the request's wait or job, until stop is called. The
// pools call it with an error for the client when the request is preempted by a smaller tenant. It
// must not block.
//
// Call stop before Close; any goroutine may call it again, also after Close.
func (t *Ticket) OnRevoke(end context.CancelCauseFunc) (stop func()) {
	previous := t.waits.swap(end)
	return sync.OnceFunc(func() { t.waits.swap(previous) })
}

// BeginWait is for a watch or a blocking read, which uses only a connection and little memory while
// it waits. The request releases its worker slot, and counts for MaxWaiting instead of MaxInFlight
// until Finish. The wait must use OnRevoke. Call end after it.
func (t *Ticket) BeginWait() (end func(), err error) {
	if err := t.waiting.take(t, errTooManyWaiting); err != nil {
		return nil, err
	}
	t.Leave()
	t.ReleaseWorker()
	begin := time.Now()
	return func() { t.waited += time.Since(begin) }, nil
}

// BeginJob takes one of the slots for a kind of job, without waiting. Call end to release it.
func (t *Ticket) BeginJob(j Job) (end func(), err error) {
	slot, err := t.pools.slots[j].take(t)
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

// Revoked reports whether a pool has ended the request to serve another tenant.
func (t *Ticket) Revoked() bool {
	t.waits.mu.Lock()
	defer t.waits.mu.Unlock()
	return t.waits.cause != nil
}

// SlotLost reports whether another job has replaced this one because its client was stalled.
func (t *Ticket) SlotLost() bool { return t.slot != nil && t.slot.lost.Load() }

// Waited returns the duration of the request's completed waits and jobs. It says nothing about the
// speed of the node, so the metrics leave it out.
func (t *Ticket) Waited() time.Duration { return t.waited }

// AcquireWorker waits until the request may build its response. No budget counts a response before
// it is built, so the number of worker slots bounds that memory. The only error is
// apierror.ErrClientGone.
func (t *Ticket) AcquireWorker() error {
	if t.exempt {
		return nil
	}
	return t.worker.take(t, nil)
}

// ReleaseWorker lets another request build its response. Call it before anything that may wait, and
// when the handler has returned. It does nothing if the request has no worker slot.
func (t *Ticket) ReleaseWorker() { t.worker.release() }

// WithoutWorker runs work that may wait. If the request has a worker slot, it releases it first,
// and takes a new one if work succeeds.
func (t *Ticket) WithoutWorker(work func() error) error {
	hadWorker := t.worker.taken
	t.ReleaseWorker()
	if err := work(); err != nil || !hadWorker {
		return err
	}
	return t.AcquireWorker()
}

// ExtendDeadlines replaces the connection's deadlines for a request that may wait for up to d.
func (t *Ticket) ExtendDeadlines(d time.Duration) {
	rc := http.NewResponseController(t.writer)
	// The recorder of a test has no deadlines.
	_ = rc.SetReadDeadline(time.Time{})
	_ = rc.SetWriteDeadline(time.Now().Add(d + t.pools.cfg.WriteTimeout))
}
