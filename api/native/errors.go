package native

import (
	"net/http"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/internal/sse"
	"github.com/neogan74/konsul/api/jsonbody"
)

// sendError implements api.Frontend.Error.
func sendError(r *api.Request, f api.Failure) (int, api.ContentType) {
	// An EventSource reconnects after the end of a stream, but never after another status than 200.
	if f.Status == http.StatusServiceUnavailable && isEventSource(r) {
		r.Out = sse.AppendError(r.Out, f.Error)
		return http.StatusOK, api.Events
	}
	appendError(r, f)
	r.Out = append(r.Out, '\n')
	return f.Status, api.JSON
}

func appendError(r *api.Request, f api.Failure) {
	e := *f.Error
	if f.Status == http.StatusMethodNotAllowed {
		e.Text += elsewhere[r.HTTP().URL.Path]
	}
	requestID := ""
	if f.Status >= http.StatusInternalServerError {
		requestID = r.Caller().RequestID
	}
	r.Out = jsonbody.AppendError(r.Out, &e, requestID)
}

// elsewhere has hints for requests that clients of other stores send to a collection.
var elsewhere = map[string]string{
	"/kv":       "; a key is written with PUT /kv/KEY",
	"/services": "; a service is registered with PUT /services/NAME",
}
