package api

import (
	"time"

	"github.com/neogan74/konsul/service"
)

// logIfSlow logs where the time of a slow request went. took is without the time that it waited for
// changes. The line has the route, because a path may have a key.
func (r *Request) logIfSlow(took time.Duration) {
	// A slow client must not use up the lines that the log allows for this message.
	took -= r.transferred
	if took < service.SlowRequest {
		return
	}
	// Maintenance and changes of members are slow by nature. The server logs a forwarded request.
	if r.route.Permission.AboutProcesses() || r.route.Method == anyMethod {
		return
	}
	fields := []any{"request_id", r.caller.RequestID, "method", r.r.Method, "route", r.route.path, "status", r.status}
	r.s.log.Warn("slow request", append(fields, r.caller.TimingFields(took)...)...)
}

// countTransfer adds the time since begin to r.transferred.
func (r *Request) countTransfer(begin time.Time) { r.transferred += time.Since(begin) }
