package api

import (
	"slices"
	"strconv"
	"strings"
)

var varyAccept = []string{"Accept"}

// Negotiate reports whether the response is Protobuf instead of JSON, and sets the header Vary. If
// the header Accept prefers neither, the response is JSON unless the request's body is protobuf.
func (r *Request) Negotiate() (protobuf bool) {
	r.Header()["Vary"] = varyAccept
	accept := r.r.Header["Accept"]
	if slices.Equal(accept, Protobuf) {
		return true
	}
	forProtobuf, forJSON := preferenceFor(accept, Protobuf[0]), preferenceFor(accept, JSON[0])
	switch {
	case forProtobuf.quality != forJSON.quality:
		return forProtobuf.quality > forJSON.quality
	case forProtobuf.quality > 0 && forProtobuf.precision != forJSON.precision:
		return forProtobuf.precision > forJSON.precision
	}
	return len(r.Body) > 0 && r.HasProtobuf()
}

// HasProtobuf reports whether the content type of the request is Protobuf.
func (r *Request) HasProtobuf() bool {
	mediaType, _, _ := strings.Cut(r.r.Header.Get("Content-Type"), ";")
	return strings.EqualFold(strings.TrimSpace(mediaType), Protobuf[0])
}

// preference is how much a client wants a media type.
type preference struct {
	quality float64
	// precision is 1 for */*, 2 for application/*, and 3 for the type itself; 0 = nothing matches.
	precision int
}

// preferenceFor finds the most precise range that matches a media type (RFC 9110, section 12.5.1).
func preferenceFor(accept []string, mediaType string) (best preference) {
	matching := []string{"*/*", "application/*", mediaType}
	for element := range strings.SplitSeq(strings.Join(accept, ","), ",") {
		name, parameters, _ := strings.Cut(strings.ToLower(element), ";")
		precision := 1 + slices.Index(matching, strings.TrimSpace(name))
		if precision > best.precision {
			best = preference{qualityOf(parameters), precision}
		}
	}
	return best
}

// qualityOf returns the parameter q: 1 if it is missing, and 0 if it is invalid.
func qualityOf(parameters string) float64 {
	for parameter := range strings.SplitSeq(parameters, ";") {
		text, found := strings.CutPrefix(strings.TrimSpace(parameter), "q=")
		if !found {
			continue
		}
		q, err := strconv.ParseFloat(text, 64)
		if err == nil && q >= 0 && q <= 1 {
			return q
		}
		return 0
	}
	return 1
}
