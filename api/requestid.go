package api

import (
	"crypto/rand"
	"encoding/hex"
	"net/http"
	"strconv"
	"sync/atomic"
)

// maxRequestID is the length of the longest id that a client can give its request.
const maxRequestID = 128

// requestIDs makes ids for requests that come without one: a random number of this process, which
// no other node has, and a counter.
type requestIDs struct {
	process string
	last    atomic.Uint64
}

func newRequestIDs() *requestIDs {
	var b [5]byte
	_, _ = rand.Read(b[:]) // never fails
	return &requestIDs{process: hex.EncodeToString(b[:]) + "-"}
}

const requestIDHeader = "X-Request-Id"

// of returns the id that a request has, if it is valid, and otherwise a new one.
func (ids *requestIDs) of(h http.Header) []string {
	if given := h[requestIDHeader]; len(given) == 1 && validRequestID(given[0]) {
		return given
	}
	b := append(make([]byte, 0, 32), ids.process...)
	return []string{string(strconv.AppendUint(b, ids.last.Add(1), 36))}
}

// validRequestID reports whether an id can be in a log line and in JSON as it is.
func validRequestID(id string) bool {
	if id == "" || len(id) > maxRequestID {
		return false
	}
	for i := range len(id) {
		if b := id[i]; b <= ' ' || b > '~' || b == '"' || b == '\\' {
			return false
		}
	}
	return true
}
