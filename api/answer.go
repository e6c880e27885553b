package api

import "strconv"

// Header values that never change: shared, so that setting one allocates nothing.
var (
	contentJSON   = []string{"application/json"}
	contentBytes  = []string{"application/octet-stream"}
	contentEvents = []string{"text/event-stream"}
	noCache       = []string{"no-cache"}
)

// send writes a complete answer. Errors of the connection are ignored, because no client can get them.
func (c *call) send(status int, contentType []string, body []byte) error {
	if len(body) > 1024 { // net/http counts the small ones itself
		c.w.Header()["Content-Length"] = []string{strconv.Itoa(len(body))}
	}
	c.begin(status, contentType)
	_, _ = c.w.Write(body)
	return nil
}

// begin sends the header of an answer.
func (c *call) begin(status int, contentType []string) {
	c.w.Header()["Content-Type"] = contentType
	c.status = status
	c.w.WriteHeader(status)
}
