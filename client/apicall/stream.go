package apicall

import (
	"context"
	"net/http"
	"strconv"
	"time"
)

// OpenStream sends a request, with retries, and returns as soon as a response with the status 200
// begins. The caller must close the body and end ctx. The body fails when other calls have left
// the node because of a fault.
//
// leave makes later calls begin at another node than that of the last attempt. It is also valid
// after an error.
func (c *Caller) OpenStream(ctx context.Context, req *Request) (resp *http.Response, leave func(), err error) {
	leave = func() {}
	err = c.retry(ctx, req, func(address *endpoint) (failed *Error) {
		leave = func() { c.leave(address) }
		resp, failed = c.openStream(ctx, address, req)
		return failed
	})
	return resp, leave, err
}

// openStream makes one attempt.
func (c *Caller) openStream(ctx context.Context, address *endpoint, req *Request) (*http.Response, *Error) {
	// Only the headers are bounded in time, so the attempt's context must outlive them.
	var timer *time.Timer
	open, cancel := context.WithCancelCause(ctx)
	if c.timeout > 0 {
		timer = time.AfterFunc(c.timeout, func() { cancel(context.DeadlineExceeded) })
	}
	stopChecks := c.monitorAttempt(address, req, cancel)
	resp, failed := c.send(open, address, req)
	stopChecks()
	timedOut := false
	if timer != nil {
		timedOut = !timer.Stop()
	}
	if timedOut && failed == nil {
		// The headers have arrived, but the timer cancels the body.
		resp.Body.Close()
		failed = transportError(open, address, req, true, context.DeadlineExceeded)
	}
	if failed != nil {
		cancel(nil)
		return nil, failed
	}
	if resp.StatusCode != http.StatusOK {
		defer cancel(nil)
		defer resp.Body.Close()
		_, failed = c.readResponse(open, resp, address, req)
		if failed == nil {
			failed = &Error{
				Status:  resp.StatusCode,
				Code:    "http_" + strconv.Itoa(resp.StatusCode),
				Message: "the response is not an event stream",
				Op:      -1,
			}
		}
		return nil, failed
	}
	context.AfterFunc(open, c.monitor(leftCheck, address, req, cancel))
	return resp, nil
}
