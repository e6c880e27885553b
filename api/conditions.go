package api

import (
	"net/http"

	"github.com/neogan74/konsul/service/apierror"
)

// conditionalHeaders restrict a write (RFC 9110, sections 13.1 and 14.5). HTTP defines
// If-Modified-Since and If-Range only for reads.
var conditionalHeaders = [...]string{"If-Match", "If-None-Match", "If-Unmodified-Since", "Content-Range"}

// checkConditions refuses a write with a condition of HTTP, which no route evaluates. A read may
// have one, because the complete response is always right.
func checkConditions(r *http.Request) error {
	if r.Method == http.MethodGet || r.Method == http.MethodHead {
		return nil
	}
	for _, name := range conditionalHeaders {
		if r.Header[name] != nil {
			return apierror.BadRequest("the header %s is not supported, so nothing was changed: remove it; "+
				"a conditional write of a key has the parameter cas, and cas=0 only creates the key", name)
		}
	}
	return nil
}
