package api

import (
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/api/service"
)

// Respond responds to a read of the registry, which may be a blocking query. encode appends the
// JSON to r.Out and calls Push. It may run several times or not at all, and other requests may send
// its result. So the JSON must depend only on the catalog, the URL and the caller's permissions.
// describe, if not nil, sets headers for the index of the response.
func (r *Request) Respond(q service.Query, describe func(index uint64), encode func(*service.Catalog) error) error {
	if q.Wait > 0 {
		// url.ParseQuery would drop parameters that Query accepts, such as those with a semicolon.
		params := slices.DeleteFunc(strings.Split(r.r.URL.RawQuery, "&"), func(p string) bool {
			return strings.HasPrefix(p, "index=") || strings.HasPrefix(p, "wait=")
		})
		q.Key += r.r.URL.EscapedPath() + "?" + strings.Join(params, "&")
		q.Encode = func(dst []byte, v *service.Catalog, limit int) ([]byte, error) {
			own := r.Out[:0]
			r.Out, r.encodeLimit = dst, limit
			defer func() { r.Out, r.encodeLimit = own, 0 }()
			err := encode(v)
			return append(r.Out, '\n'), err
		}
	}
	res, err := r.s.service.Registry.Query(r.Context(), r.Caller(), q)
	if err != nil {
		return err
	}
	defer res.Close()
	if describe != nil {
		describe(res.Index)
	}
	if res.Body != nil {
		return r.sendShared(res.Body)
	}
	r.Out, r.streaming = r.Out[:0], res
	if err := encode(res.Catalog); err != nil {
		return err
	}
	res.Close()
	return r.End()
}

// Aside runs slow work for the function encode of Respond, while other blocking queries have its
// turn. A response that needs such work is not shared.
func (r *Request) Aside(work func() error) error {
	switch {
	case r.encodeLimit > 0:
		return service.ErrTooLargeToShare
	case r.streaming != nil:
		return r.streaming.Write(r.Context(), work)
	}
	return work()
}

// sharedChunk is the size of one write of a shared response, in bytes. It needs no buffer, so it is
// larger than ChunkSize.
const sharedChunk = 256 << 10

// sendShared sends JSON whose memory the service accounts for.
func (r *Request) sendShared(body []byte) error {
	r.Header()["Content-Length"] = []string{strconv.Itoa(len(body))}
	r.Begin(http.StatusOK, JSON)
	for part := range slices.Chunk(body, sharedChunk) {
		if _, err := r.Write(part); err != nil {
			return err
		}
	}
	return nil
}
