package api

import (
	"fmt"
	"net/http"
	"time"

	"github.com/neogan74/konsul/api/service/apierror"
)

// largeResponse is the charge in bytes from which a response gets its memory after other requests.
const largeResponse = 256 << 10

// output is the accounting of a response. Every byte of a response passes charge and write, so no
// handler can keep memory outside the budget or send after the end of its token.
type output struct {
	held    int // see Hold
	charged int // the part of the request's claim that is for the response
	// wanted is the charge that the first run of the handler did not get; 0 = none.
	wanted int
	turn   bool // see origin.TakeTurn
	// sent ends the supervision of service.Caller.Sending; nil before it begins.
	sent   func()
	broken bool // a write has failed, so the connection must end
}

// runHandler runs the handler. If a read finds no memory for its response, it drops the response,
// waits for the memory and runs again. So a request that waits holds nothing, and a small response
// never waits behind large ones.
func (r *Request) runHandler() error {
	keeps := r.keeps
	err := r.route.Serve(r)
	if r.wanted == 0 {
		return err
	}
	r.Out, r.held, r.keeps = nil, 0, keeps
	if r.waited > 0 || r.wanted >= largeResponse {
		r.claim.WaitLast()
	}
	if err := r.Expect(r.wanted); err != nil {
		return err
	}
	for i := range r.Query.params[:r.Query.n] {
		r.Query.params[i].taken = false
	}
	return r.route.Serve(r)
}

// WaitTime returns how long a blocking read waits if its client asks for d. A handler that runs
// again has waited already.
func (r *Request) WaitTime(d time.Duration) time.Duration {
	if r.wanted > 0 {
		return 1 // 0 would not be a blocking read
	}
	return d
}

// Hold declares that the handler keeps n bytes while it sends, for example a value that it encodes
// in pieces. The largest n counts. r.Out needs no declaration, and neither does data that is about
// as large as r.Out.
func (r *Request) Hold(n int) { r.held = max(r.held, n) }

// Expect waits until the response has n bytes of the budget. Call it before work that cannot be
// repeated, such as a write with large results.
func (r *Request) Expect(n int) error {
	if n <= r.charged {
		return nil
	}
	r.endTurn()
	if err := r.reserve(r.claim, n-r.charged); err != nil {
		return err
	}
	r.charged = n
	return nil
}

// charge claims the memory that the request holds while it sends a buffer of n bytes. It never
// waits, because that memory is in use.
func (r *Request) charge(n int) error {
	need := r.held + n + len(r.Out) // r.Out stands for the data from which it was encoded
	more := int64(need - r.charged)
	switch {
	case more <= 0, need <= 2*SmallSize:
		return nil
	case r.slot != nil: // there are few jobs, and they are expensive to repeat
		r.claim.Owe(more)
	case r.repeatable():
		if !r.claim.TryTake(more) {
			r.wanted = need
			return errNoMemory
		}
	case !r.claim.Borrow(more):
		r.broken = r.route.action.Writes // 429 would say that nothing has changed
		return errNoMemory
	}
	r.charged = need
	return nil
}

// repeatable reports whether runHandler may run the handler again.
func (r *Request) repeatable() bool {
	reads := r.r.Method == http.MethodGet || r.r.Method == http.MethodHead
	return reads && r.status == 0 && r.wanted == 0 && !r.route.Exempt
}

// write sends b. It has its own deadline: a client that reads slowly is served, and one that does
// not read is disconnected. The service cuts the response when its token ends.
func (r *Request) write(b []byte) (int, error) {
	r.endTurn()
	if r.broken {
		return 0, apierror.ErrClientGone
	}
	if r.sent == nil {
		r.sent = r.caller.Sending(r.conn)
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

// endTurn lets another request build its response, and reports whether r had a turn.
func (r *Request) endTurn() (had bool) {
	had = r.turn
	if had {
		r.turn = false
		<-r.s.turns
	}
	return had
}

// withoutTurn ends the turn of r, runs work that may wait, and then takes a turn again.
func (r *Request) withoutTurn(work func() error) error {
	had := r.endTurn()
	if err := work(); err != nil || !had {
		return err
	}
	return (*origin)(r).TakeTurn()
}
