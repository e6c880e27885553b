package apicall

import (
	"context"
	"crypto/rand"
	"errors"
	"net/http"
	"slices"
)

// With AutoIdempotency the calls of a batch share one idempotency key, so the cluster stores one
// result. The key holds only for the same request. If an outcome is unknown, the batch is therefore
// repeated unchanged, even with its cancelled calls. Any retry may apply a write that was refused
// before, so each call without a result waits for these retries and has none of its own.

// repeatedCall is a call in one retry of its batch.
type repeatedCall struct {
	batch *batch
	call  *batchedCall
}

// openCall is a call that has no result yet.
type openCall struct {
	position int
	failed   *Error // of the last attempt
}

// batchRetries is the state of a batch after an unknown outcome.
type batchRetries struct {
	attempts
	first *batch
	open  []openCall
}

// runWithKey is run for calls that share an idempotency key.
func (b *batch) runWithKey(ctx context.Context) {
	b.idempotencyKey = rand.Text()
	b.failed = b.send(ctx)
	var open []openCall
	for i, call := range b.calls {
		if failed := b.failureOf(call); failed != nil {
			open = append(open, openCall{i, failed})
		}
	}
	unknown := slices.IndexFunc(open, func(o openCall) bool { return errors.Is(o.failed, ErrOutcomeUnknown) })
	if unknown < 0 { // the key is not used again, so each refusal is final
		close(b.done)
		return
	}
	for _, o := range open {
		b.calls[o.position].repeated = make(chan repeatedCall, 1)
	}
	close(b.done)

	req := &Request{IdempotencyKey: b.idempotencyKey, token: b.queue.key.token}
	r := &batchRetries{attempts: attempts{caller: b.caller, req: req, at: b.queue.key.address}, first: b, open: open}
	r.run(ctx, open[unknown].failed)
}

// failureOf returns the error of a write, unless that is its result, such as a failed condition.
func (b *batch) failureOf(call *batchedCall) *Error {
	if b.failed == nil && call.result.Status == http.StatusOK {
		return nil
	}
	// The call may have returned, so its Meta must not be set.
	_, failed := b.responseTo(&batchedCall{req: new(Request), result: call.result})
	if failed != nil && failed.isResult {
		return nil
	}
	return failed
}

// run repeats the batch, and gives each open call a result or an unknown outcome.
func (r *batchRetries) run(ctx context.Context, unknown *Error) {
	again := r.prepareRetry(ctx, unknown)
	if again {
		_ = r.repeat(ctx, func(address *endpoint) *Error { return r.try(ctx, address) }) // each call has its own error
	}
	for _, o := range r.open {
		call := r.first.calls[o.position]
		call.repeated <- repeatedCall{&batch{failed: r.result(o.failed)}, call}
	}
}

// try makes one retry. It returns the error of an open call, preferably one that allows another.
func (r *batchRetries) try(ctx context.Context, address *endpoint) (failed *Error) {
	retry := r.first.copyFor(address, r.req.token)
	retry.failed = retry.send(ctx)
	var open []openCall
	for _, o := range r.open {
		call := retry.calls[o.position]
		o.failed = retry.failureOf(call)
		if o.failed == nil {
			r.first.calls[o.position].repeated <- repeatedCall{retry, call}
			continue
		}
		open = append(open, o)
		if failed == nil || !r.mayRepeat(failed) {
			failed = o.failed
		}
	}
	r.open = open
	return failed
}

// copyFor returns a batch for a retry. Calls may still be reading their results from b.
func (b *batch) copyFor(address *endpoint, t token) *batch {
	key := b.queue.key
	key.address = address
	key.token = t
	retry := &batch{caller: b.caller, queue: &queue{key: key}, idempotencyKey: b.idempotencyKey}
	for _, call := range b.calls {
		retry.calls = append(retry.calls, &batchedCall{req: call.req, op: call.op})
	}
	return retry
}

// awaitRetries returns the final outcome of a call whose batch is repeated.
func (call *batchedCall) awaitRetries(ctx context.Context, address *endpoint) (*Response, *Error) {
	call.req.NoRetry = true
	select {
	case last := <-call.repeated:
		return last.batch.responseTo(last.call)
	case <-ctx.Done():
		return nil, transportError(ctx, address, call.req, true, ctx.Err())
	}
}
