package api

import (
	"fmt"
	"net/http"
	"time"

	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/apierror"
)

// output is the state of sending. Every byte of a large response passes takeResponse and write, so
// no handler can keep memory outside the budget or send after the end of its token.
type output struct {
	// sent ends the supervision of service.Caller.Sending; nil before it begins.
	sent   func()
	broken bool // a write has failed, so the connection must end
	// resets is set while closing the connection would send a TCP reset; see beginStream.
	resets bool
}

// runHandler runs the handler. If a read finds no memory for its response, it drops the response,
// waits for the memory and runs again. So a request that waits holds nothing, and a small response
// never waits behind large ones.
func (r *Request) runHandler() error {
	err := r.route.Serve(r)
	if !r.ticket.RepeatableRefused() {
		return err
	}
	r.Out = nil
	if err := r.ticket.AwaitRepeatable(); err != nil {
		return err
	}
	r.Query.markUnread()
	return r.route.Serve(r)
}

// WaitTime returns how long a blocking read waits if its client asks for d. A handler that runs
// again has waited already.
func (r *Request) WaitTime(d time.Duration) time.Duration {
	if r.ticket.RepeatableRefused() {
		return 1 // 0 would not be a blocking read
	}
	return d
}

// takeResponse takes the memory that the request holds while it sends a buffer of n bytes.
func (r *Request) takeResponse(n int) error {
	n += len(r.Out) // r.Out stands for the data from which it was encoded
	if r.repeatable() {
		return r.ticket.Take(admission.Repeatable, n)
	}
	err := r.ticket.Take(admission.Response, n)
	if err != nil {
		// After a write the connection must end, because 429 would say that nothing has changed.
		r.broken = r.writes()
	}
	return err
}

// repeatable reports whether runHandler may run the handler again.
func (r *Request) repeatable() bool {
	reads := r.r.Method == http.MethodGet || r.r.Method == http.MethodHead
	if !reads || r.route.Exempt { // health and metrics must not wait for memory
		return false
	}
	nothingSent := r.status == 0
	firstRun := !r.ticket.RepeatableRefused()
	return nothingSent && firstRun
}

// write sends b. It has its own deadline: a client that reads slowly is served, and one that does
// not read is disconnected. The service cuts the response when its token ends.
func (r *Request) write(b []byte) (int, error) {
	r.ticket.ReleaseWorker()
	r.ticket.Leave()
	if r.broken {
		return 0, apierror.ErrClientGone
	}
	if r.sent == nil {
		r.sent = r.caller.Sending(r.ticket.Client())
	}
	begin := time.Now()
	defer r.countTransfer(begin)
	_ = http.NewResponseController(r.w).SetWriteDeadline(begin.Add(r.s.cfg.SendTimeout))
	n, err := r.w.Write(b)
	if err != nil {
		r.broken = true
		return n, fmt.Errorf("%w: %w", apierror.ErrClientGone, err)
	}
	return n, nil
}

// beginStream precedes each part of a response of unknown length. Under HTTP/1.0, which nginx uses
// by default, such a response ends with its connection, so a part would look complete. Therefore
// the connection is set to end with a reset until endStream, even if the process is killed.
func (r *Request) beginStream() {
	if !r.resets && !r.r.ProtoAtLeast(1, 1) {
		r.resets = true
		admission.ResetOnClose(r.Context(), true)
	}
}

// endStream undoes beginStream if the response is complete, and otherwise resets the connection.
func (r *Request) endStream(complete bool) {
	if !r.resets {
		return
	}
	if complete && http.NewResponseController(r.w).Flush() == nil {
		admission.ResetOnClose(r.Context(), false)
		return
	}
	admission.CloseConn(r.Context())
}
