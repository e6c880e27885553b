package api

import (
	"cmp"
	"net/http"
	"time"

	"github.com/neogan74/konsul/service"
)

// Endpoint identifies a Route of a frontend.
type Endpoint struct{ Method, Pattern string }

// Operation is one of several independent operations in a request. It counts as a request to its
// own route in the limits, the metrics and the audit log, so these do not depend on how a client
// groups its operations.
type Operation struct {
	// Caller replaces that of the request in calls of package service, which may run concurrently.
	Caller service.Caller

	route *route
}

// operations is the state of a request that has several Operations.
type operations struct {
	begun  int
	writes bool // one of them may have changed something
}

// SetIdempotencyKey gives the request a key from its body, or returns bad_request.
func (r *Request) SetIdempotencyKey(key string) error {
	return setIdempotencyKey(&r.caller, "idempotency_key", key)
}

// BeginOperation prepares op, and returns an error if it must not run. In both cases the handler
// calls EndOperation. Before the first one it calls Ticket().AdmitOperations.
func (r *Request) BeginOperation(op *Operation, e Endpoint, idempotencyKey *string) error {
	op.route = r.route.frontend.routes[e]
	op.Caller.Inherit(&r.caller, &op.route.action)
	// A refused write gets its key, too, because the key decides how the other writes are grouped.
	var invalidKey error
	if idempotencyKey != nil {
		invalidKey = setIdempotencyKey(&op.Caller, "idempotency_key", *idempotencyKey)
	}
	r.operations.begun++
	if r.operations.begun > 1 { // the request itself has counted for the first
		if err := r.ticket.CountRate(); err != nil {
			return err
		}
	}
	if !op.route.action.Writes {
		return nil
	}
	r.operations.writes = true
	return cmp.Or(op.Caller.MayAudit(), invalidKey)
}

// EndOperation records the outcome of an operation on a key, and returns it as the client gets it.
// If err is nil, the result has only the status 200.
func (r *Request) EndOperation(op *Operation, key []byte, err error) Failure {
	f := Failure{Status: http.StatusOK}
	if err != nil {
		f = r.FailureOf(err)
	}
	if f.Status == http.StatusInternalServerError {
		r.log().Error("request failed", "error", err)
	}
	took := time.Since(r.begin)
	r.s.metrics.observe(op.route, f.Status, took)
	r.s.metrics.traffic.observe(&op.route.action, took)
	refused := isRefusal(f.Status)
	if op.Caller.Audited(refused) {
		if !op.Caller.HasSubject() && len(key) > 0 {
			op.Caller.AddSubject(key)
		}
		op.Caller.Audit(nil, service.AuditEntry{
			Time:    r.begin,
			Client:  r.clientHost(),
			Method:  op.route.Method,
			Route:   op.route.path,
			Status:  f.Status,
			Refused: refused,
		})
	}
	return f
}
