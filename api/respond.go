package api

import (
	"net/http"
	"slices"
	"strings"

	"github.com/neogan74/konsul/service/registry"
)

// Respond responds to a read of the registry, which may be a blocking query. encode appends the
// JSON to r.Out and calls Push. It may run several times or not at all, and other requests may send
// its result. So the JSON must depend only on the registry, the URL and the caller's permissions.
// describe, if not nil, sets headers for the index of the response.
func (r *Request) Respond(
	from *registry.Reader, q registry.Query, describe func(index uint64), encode func(*registry.View) error,
) error {
	if q.Wait > 0 {
		// url.ParseQuery would drop parameters that Query accepts, such as those with a semicolon.
		params := slices.DeleteFunc(strings.Split(r.r.URL.RawQuery, "&"), func(p string) bool {
			return strings.HasPrefix(p, "index=") || strings.HasPrefix(p, "wait=")
		})
		q.Key += r.r.URL.EscapedPath() + "?" + strings.Join(params, "&")
		q.Encode = func(dst []byte, v *registry.View, limit int) ([]byte, error) {
			own := r.Out[:0]
			r.Out = dst
			r.encodeLimit = limit
			defer func() { r.Out, r.encodeLimit = own, 0 }()
			err := encode(v)
			return append(r.Out, '\n'), err
		}
	}
	res, err := from.Query(r.Context(), r.Caller(), q)
	if err != nil {
		return err
	}
	defer res.Close()
	if describe != nil {
		describe(res.Index)
	}
	if res.Body != nil {
		r.send(http.StatusOK, JSON, res.Body) // the service accounts for its memory
		return nil
	}
	r.Out = r.Out[:0]
	if err := encode(res.View); err != nil {
		return err
	}
	res.Close()
	return r.End()
}

// Detach runs slow work inside the function encode of Respond, so that no other request waits for
// it. The request releases its worker slot meanwhile. If other requests would share the response,
// Detach returns an error instead: encode must return it, and then runs again for this request
// alone.
func (r *Request) Detach(work func() error) error {
	if r.encodeLimit > 0 {
		return registry.ErrTooLargeToShare
	}
	return r.ticket.WithoutWorker(work)
}
