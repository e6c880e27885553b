package api

import (
	"context"
	"io"
	"iter"
	"mime/multipart"
	"strings"

	"github.com/neogan74/konsul/client/wire"
)

// AcceptsMultipart reports whether the header Accept names wire.Multipart, and sets the header
// Vary. A wildcard does not count.
func (r *Request) AcceptsMultipart() bool {
	r.Header()["Vary"] = varyAccept
	p := preferenceFor(r.r.Header["Accept"], wire.Multipart)
	return p.precision == 3 && p.quality > 0
}

// LongFiles is LongBody for one or several files: it yields each part of a body of the type
// wire.Multipart, and any other body as a whole.
func (r *Request) LongFiles(ctx context.Context) iter.Seq2[io.Reader, error] {
	return func(yield func(io.Reader, error) bool) {
		body := r.LongBody(ctx)
		boundary := wire.BoundaryOf(r.r.Header.Get("Content-Type"))
		if boundary == "" {
			yield(body, nil)
			return
		}
		// Package multipart takes a body that ends within the header of a part for a complete one.
		// The empty line ends that header, so that the part then lacks its boundary.
		body = io.MultiReader(body, strings.NewReader("\r\n\r\n"))
		for parts := multipart.NewReader(body, boundary); ; {
			part, err := parts.NextRawPart()
			switch {
			case err == io.EOF: // a wrapped io.EOF means that the last boundary is missing
				return
			case err != nil:
				yield(nil, r.bodyError(err))
				return
			case !yield(partReader{part, r}, nil):
				return
			}
		}
	}
}

// partReader reports a part without an end as the client's error.
type partReader struct {
	part *multipart.Part
	r    *Request
}

// Read implements io.Reader.
func (p partReader) Read(b []byte) (int, error) {
	n, err := p.part.Read(b)
	if err == io.ErrUnexpectedEOF { //nolint:errorlint // other errors are those of LongBody
		err = p.r.bodyError(err)
	}
	return n, err
}
