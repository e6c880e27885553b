package api

import (
	"context"
	"net/http"

	"github.com/go-chi/chi/v5"
)

// maxInnerAnswer bounds the answer of Ask, in bytes.
const maxInnerAnswer = 16 << 20

// Ask serves req in the process, as a request of r's client with r's token and id. The answer counts as r's memory.
func Ask(r *Request, req *http.Request) (status int, body []byte, err error) {
	w := &recorder{outer: r, header: http.Header{}}
	defer func() {
		if w.err != nil { // the handler may have aborted its answer
			_, err = recover(), w.err
		}
	}()
	serveInner(r, w, req)
	return w.status, w.body, nil
}

// Relay is like Ask, but streams the answer to r's client.
func Relay(r *Request, req *http.Request) {
	r.status = http.StatusOK // req is counted and audited with its own status
	serveInner(r, r.w, req)
}

// Reserve claims n more bytes of memory for r. Only the first claim waits: requests that hold memory and wait for more
// would block each other.
func Reserve(r *Request, n int) error {
	if r.claim.Held() == 0 {
		return r.take(n)
	}
	r.claim.Owe(int64(n))
	return nil
}

func serveInner(r *Request, w http.ResponseWriter, req *http.Request) {
	r.release() // req takes its place
	ctx, cancel := context.WithCancel(r.r.Context())
	defer cancel()
	defer context.AfterFunc(req.Context(), cancel)()
	req = req.WithContext(context.WithValue(ctx, chi.RouteCtxKey, nil))
	req.Host, req.RemoteAddr, req.TLS, req.ProtoMajor = r.r.Host, r.r.RemoteAddr, r.r.TLS, r.r.ProtoMajor
	req.Header.Set("X-Request-Id", r.id[0])
	if secretOf(req.Header) == "" {
		req.Header.Set("X-Konsul-Token", r.secret())
	}
	r.s.ServeHTTP(w, req)
}

// recorder keeps an answer in memory.
type recorder struct {
	outer  *call
	header http.Header
	status int
	body   []byte
	err    error
}

func (w *recorder) Header() http.Header    { return w.header }
func (w *recorder) WriteHeader(status int) { w.status = status }

func (w *recorder) Write(p []byte) (int, error) {
	switch size := len(w.body) + len(p); {
	case size > maxInnerAnswer:
		w.err = tooLarge("the data of this page", maxInnerAnswer)
	case size > usualSize && w.err == nil:
		w.err = Reserve(w.outer, len(p))
	}
	if w.err != nil {
		return 0, w.err
	}
	w.body = append(w.body, p...)
	return len(p), nil
}
