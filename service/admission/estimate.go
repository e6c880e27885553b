package admission

import "net/http"

// Decoded input takes many times the memory of its bytes.
const (
	// textCopies is how many copies of its text a decoded body or target has.
	textCopies = 4
	// elementSize estimates the memory of a name or a value of JSON apart from its text, in bytes.
	elementSize = 512
	// fieldSize estimates the memory of a field of the header apart from its text, in bytes.
	fieldSize = 96
)

// DecodedSize estimates the memory in bytes that decoding a body takes. elements is the number of
// names and values if it is JSON, and otherwise 0.
func DecodedSize(body []byte, elements int) int { return textCopies*len(body) + elementSize*elements }

// HeaderSize estimates the memory in bytes of a request's target and header.
func HeaderSize(r *http.Request) int {
	size := textCopies*len(r.RequestURI) + len(r.Host)
	for name, values := range r.Header {
		for _, value := range values {
			size += len(name) + len(value) + fieldSize
		}
	}
	for name := range r.Trailer { // net/http makes these of the header Trailer
		size += len(name) + fieldSize
	}
	return size
}
