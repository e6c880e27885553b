package apicall

import (
	"context"
	"net/http"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/client/wire/kvproto"
)

// A request costs much more than the operation in it, so concurrent calls share requests. A call
// goes at once while its queue has fewer than maxInFlight requests in flight. Otherwise it waits in
// the next batch, which goes to POST /bulk when one of these requests ends. No call joins a batch
// that was sent, so a read sees every write that was acknowledged before the call.
//
// A batch is one attempt of each of its calls. Each call then retries and fails over by itself.
// batchkey.go has the exception.
const (
	maxInFlight = 2
	// slowAfter is the time after which a request no longer counts as in flight. So a large value
	// or a dead connection delays other calls only briefly.
	slowAfter = 50 * time.Millisecond
	// maxSlowDoublings bounds how often slowAfter doubles, which it does for each slow request that
	// has not ended. Otherwise a slow node would get ever more requests and connections, when it
	// needs the batches most.
	maxSlowDoublings = 4
	// A batch that reaches one of these bounds goes at once.
	maxBatchCalls = 256
	maxBatchBytes = 256 << 10
)

// batcher has the queues of a client. It has no goroutine and no queue while no call is running.
type batcher struct {
	mu     sync.Mutex // also guards the queues and their batches
	queues map[queueKey]*queue
	// largeValues is set while the latest get has found a value that is too large for a batch.
	largeValues atomic.Bool
}

// queueKey has everything in which the calls of one request must agree.
type queueKey struct {
	address          *endpoint
	token            token
	read, repeatable bool
	sharesKey        bool   // see Request.mayShareKey
	consistency      string // the query of a read
}

type queue struct {
	key      queueKey
	inFlight int
	slow     int    // the requests that have not ended, but no longer count as in flight
	next     *batch // nil if no call waits
}

// batch is the calls that share one request.
type batch struct {
	caller *Caller
	queue  *queue
	calls  []*batchedCall
	bytes  int
	// idempotencyKey is set when the batch is sent, if its calls share one.
	idempotencyKey string
	// atCurrent is set if the queue's node was the client's current one when the batch began.
	atCurrent bool
	// waiting counts the calls that have not returned.
	waiting int
	// end cancels the request and frees its slot; nil until the batch is sent.
	end func()

	// done is closed when the fields below and the results of the calls are set.
	done   chan struct{}
	header http.Header
	failed *Error // of the request as a whole
	// moved means that nothing was sent, because the client has left the node meanwhile.
	moved bool
}

type batchedCall struct {
	// repeated is nil unless the call must wait for the retries of its batch. It then gets the
	// attempt that has the call's outcome.
	repeated chan repeatedCall

	req    *Request
	op     []byte // a copy, because the caller may reuse its value after a cancellation
	result *kvproto.BulkResult
}

// attemptBatched is attempt for a call that may share its request. A batch reads a large value only
// to refuse it, so after a large value gets go alone until one finds a small value or none.
func (c *Caller) attemptBatched(ctx context.Context, address *endpoint, req *Request) (*Response, *Error) {
	if !req.Read {
		return c.attemptInQueue(ctx, address, req)
	}
	attempt := c.attemptInQueue
	if c.batcher.largeValues.Load() {
		attempt = c.attempt
	}
	resp, failed := attempt(ctx, address, req)
	switch {
	case failed == nil:
		c.batcher.largeValues.Store(resp.size() > wire.MaxBulkValue)
	case failed.Status == http.StatusNotFound:
		c.batcher.largeValues.Store(false)
	}
	return resp, failed
}

// attemptInQueue sends a call at once if its queue has a free slot, and otherwise in a batch.
func (c *Caller) attemptInQueue(ctx context.Context, address *endpoint, req *Request) (*Response, *Error) {
	key := queueKey{
		address:    address,
		token:      req.token,
		read:       req.Read,
		repeatable: req.repeatable(),
		sharesKey:  req.mayShareKey,
	}
	if req.Read {
		key.consistency = req.Query.Encode()
	}
	call := &batchedCall{req: req, op: encodeOp(req)}
	joined, release := c.batcher.enter(c, key, call)
	if joined == nil {
		defer release()
		return c.attemptAlone(ctx, address, req)
	}
	select {
	case <-joined.done:
		if call.repeated != nil {
			defer c.batcher.leave(joined, call)
			return call.awaitRetries(ctx, address)
		}
		c.batcher.leave(joined, call)
	case <-ctx.Done():
		sent := c.batcher.leave(joined, call)
		return nil, transportError(ctx, address, req, sent, ctx.Err())
	}
	if joined.moved {
		return c.attemptInQueue(ctx, c.current.Load(), req)
	}
	if joined.needsOwnRequest(call) {
		return c.attemptAlone(ctx, address, req)
	}
	return joined.responseTo(call)
}

// attemptAlone sends a call with its own idempotency key, which the call then keeps. Even a refusal
// does not free the key: a proxy may have repeated the request after another node had applied it.
func (c *Caller) attemptAlone(ctx context.Context, address *endpoint, req *Request) (*Response, *Error) {
	req.mayShareKey = false
	return c.attempt(ctx, address, req)
}

// enter either takes a slot for the call's own request, or adds the call to the next batch.
func (b *batcher) enter(c *Caller, key queueKey, call *batchedCall) (joined *batch, release func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	q := b.queues[key]
	if q == nil {
		q = &queue{key: key}
		b.queues[key] = q
	}
	if q.inFlight < maxInFlight {
		return nil, b.takeSlot(q)
	}
	if q.next == nil {
		q.next = &batch{caller: c, queue: q, done: make(chan struct{})}
		q.next.atCurrent = c.current.Load() == key.address
	}
	joined = q.next
	joined.calls = append(joined.calls, call)
	joined.bytes += len(call.op)
	joined.waiting++
	if len(joined.calls) >= maxBatchCalls || joined.bytes >= maxBatchBytes {
		b.sendNext(q)
	}
	return joined, nil
}

// leave is called when a call stops waiting, and reports whether its batch was sent.
//
// Only the last call ends the request and frees its slot. So a cancelled call does not cancel the
// others, and callers that call again at once can still join the next batch.
func (b *batcher) leave(from *batch, call *batchedCall) (sent bool) {
	b.mu.Lock()
	from.waiting--
	last := from.waiting == 0
	sent = from.end != nil
	if !sent {
		from.withdraw(call)
	}
	b.mu.Unlock()
	if sent && last {
		from.end()
	}
	return sent
}

// withdraw removes a call from a batch that was not sent.
func (b *batch) withdraw(call *batchedCall) {
	b.calls = slices.DeleteFunc(b.calls, func(other *batchedCall) bool { return other == call })
	b.bytes -= len(call.op)
	if len(b.calls) == 0 {
		b.queue.next = nil
	}
}

// takeSlot counts a request as in flight until release, or until it is slow. The caller holds mu.
func (b *batcher) takeSlot(q *queue) (release func()) {
	q.inFlight++
	doublings := min(max(q.slow, 0), maxSlowDoublings) // a release may overtake its timer
	slow := time.AfterFunc(slowAfter<<doublings, func() { b.count(q, -1, +1) })
	return func() {
		stopped := slow.Stop()
		if stopped {
			b.count(q, -1, 0)
		} else {
			b.count(q, 0, -1)
		}
	}
}

// count changes the numbers of a queue's requests, and sends the next batch if a slot is free.
func (b *batcher) count(q *queue, inFlight, slow int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	q.inFlight += inFlight
	q.slow += slow
	switch {
	case q.next != nil && q.inFlight < maxInFlight:
		b.sendNext(q)
	case q.inFlight == 0 && q.slow == 0:
		delete(b.queues, q.key)
	}
}

// sendNext starts the request of the waiting calls. The caller holds mu.
func (b *batcher) sendNext(q *queue) {
	next := q.next
	q.next = nil
	ctx, cancel := context.WithCancel(context.Background())
	release := b.takeSlot(q)
	next.end = func() {
		cancel()
		release()
	}
	go next.run(ctx)
}

// run sends a batch, and closes done after the first attempt.
func (b *batch) run(ctx context.Context) {
	// A stopping node closes its port when its clients have left. A write that arrives at that
	// moment has an unknown outcome.
	b.moved = b.atCurrent && b.caller.current.Load() != b.queue.key.address
	switch {
	case b.moved:
		close(b.done)
	case b.queue.key.sharesKey:
		b.runWithKey(ctx)
	default:
		b.failed = b.send(ctx)
		close(b.done)
	}
}
