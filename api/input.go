package api

import (
	"bytes"
	"net/http"
	"net/url"
	"strings"

	"github.com/neogan74/konsul/api/internal/conns"
	"github.com/neogan74/konsul/api/service/apierror"
)

// Decoded input takes many times the memory of its bytes. This file bounds and counts that memory.
const (
	// maxDepth bounds the nesting of JSON. The API's documents need less than 10 levels.
	maxDepth = 16
	// maxElements bounds the names and values in one JSON document.
	maxElements = 64 << 10
	// maxPairs bounds the parameters of a query, and those of a form.
	maxPairs = 128

	// textCopies is how many copies of its text a decoded body or target has.
	textCopies = 4
	// elementSize estimates the memory of a name or a value of JSON apart from its text, in bytes.
	elementSize = 512
	// largeDocument is the decoded size from which a body gets its memory after smaller ones.
	largeDocument = 256 << 10
	// usualKept is how many bytes a request may keep without a claim; see Keep.
	usualKept = 12 << 10
)

// CountJSON estimates the number of names and values in a document, and refuses a document that is
// too deep or has too many. It allocates nothing, and leaves errors of syntax to the decoder.
func CountJSON(b []byte) (elements int, err error) {
	depth, quoted := 0, false
	for i := 0; i < len(b); i++ {
		switch c := b[i]; {
		case c == '"':
			quoted = !quoted
		case c == '\\':
			i++
		case quoted:
		case c == '{', c == '[':
			depth++
			if depth > maxDepth {
				return 0, apierror.BadRequest("malformed JSON: it is nested more than %d levels deep", maxDepth)
			}
			elements++
		case c == '}', c == ']':
			depth--
		case c == ',', c == ':':
			elements++
		}
	}
	if elements > maxElements {
		return 0, apierror.TooLarge("number of names and values in the JSON", maxElements)
	}
	return elements, nil
}

// ReadJSON is ReadBody for a body that the handler decodes as JSON. It checks the body with
// CountJSON, and claims the memory for the result.
func (r *Request) ReadJSON(subject string, limit int) error {
	if err := r.ReadBody(subject, limit); err != nil {
		return err
	}
	elements, err := CountJSON(r.Body)
	if err != nil {
		return err
	}
	return r.reserveDecoded(elements)
}

// ReadForm is ReadBody for a form, and returns its fields.
func (r *Request) ReadForm(limit int) (url.Values, error) {
	if err := r.ReadBody("the form", limit); err != nil {
		return nil, err
	}
	if bytes.Count(r.Body, []byte{'&'}) >= maxPairs {
		return nil, apierror.TooLarge("number of fields in the form", maxPairs)
	}
	if err := r.reserveDecoded(0); err != nil {
		return nil, err
	}
	form, err := url.ParseQuery(string(r.Body))
	if err != nil {
		return nil, apierror.BadRequest("the form is malformed: reload the page")
	}
	return form, nil
}

// reserveDecoded claims the memory for the decoded body. That has a budget of its own, because
// requests that hold their bodies and wait for more of the same budget would block each other.
func (r *Request) reserveDecoded(elements int) error {
	n := textCopies*len(r.Body) + elementSize*elements
	if n > largeDocument {
		r.decoded.WaitLast()
	}
	if n <= SmallSize {
		return nil
	}
	return r.reserve(r.decoded, n)
}

// Keep counts n bytes that the request needs until it ends, such as those of a compiled filter. A
// request may wait for minutes, so these bytes have a budget of their own, and Keep does not wait
// for it. A usual request needs none of it.
func (r *Request) Keep(n int) error {
	r.keeps += n
	if r.keeps > usualKept && !r.kept.TryTake(int64(r.keeps)-r.kept.Held()) {
		return errNoMemory
	}
	return nil
}

// headerUncounted reports whether the request keeps bytes for which Keep has found no memory.
func (r *Request) headerUncounted() bool { return r.keeps > usualKept && r.kept.Held() == 0 }

// flushKept sends the rest of an HTTP/2 response whose request keeps more than usual. net/http
// would keep the header for as long as the client does not read, outside the budget. If there is no
// memory for the wait, flushKept returns false, and the stream must be reset.
func (r *Request) flushKept() bool {
	if r.r.ProtoMajor < 2 || r.keeps <= usualKept {
		return true
	}
	if more := int64(r.keeps) - r.kept.Held(); more > 0 && !r.kept.Borrow(more) {
		return false
	}
	_ = http.NewResponseController(r.w).Flush()
	return true
}

// checkHeader counts the memory of the target and the header, before anything parses the query.
func (r *Request) checkHeader() error {
	size := textCopies*len(r.r.RequestURI) + len(r.r.Host)
	for name, values := range r.r.Header {
		for _, value := range values {
			size += len(name) + len(value) + conns.FieldSize
		}
	}
	for name := range r.r.Trailer { // net/http makes these of the header Trailer
		size += len(name) + conns.FieldSize
	}
	if err := r.Keep(size); err != nil {
		return err
	}
	if strings.Count(r.r.URL.RawQuery, "&") >= maxPairs {
		return apierror.BadRequest("the query has more than %d parameters: send fewer", maxPairs)
	}
	return nil
}
