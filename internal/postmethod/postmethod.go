// Package postmethod sends a PUT or a DELETE as a POST that names its method in the query. By
// default, nginx repeats the first two at another node after a failure. That node's refusal would
// hide that the first one has applied the write.
package postmethod

import (
	"net/http"
	"slices"
	"strings"
)

// Parameter names the method. It is not a header: a node that ignored one would take the deletion
// of a key for a put, whereas it refuses an unknown parameter.
const Parameter = "method"

var methods = []string{http.MethodPut, http.MethodDelete}

// Covers reports whether a POST can stand for a method.
func Covers(method string) bool { return slices.Contains(methods, method) }

// Encode turns a request with such a method into a POST.
func Encode(r *http.Request) {
	r.URL.RawQuery = strings.TrimSuffix(Parameter+"="+r.Method+"&"+r.URL.RawQuery, "&")
	r.Method = http.MethodPost
}

// Decode returns the request for which a POST stands, and any other request as it is. RequestURI
// keeps the parameter.
func Decode(r *http.Request) *http.Request {
	if r.Method != http.MethodPost || r.URL.RawQuery == "" {
		return r
	}
	params := strings.Split(r.URL.RawQuery, "&")
	for _, method := range methods {
		if i := slices.Index(params, Parameter+"="+method); i >= 0 {
			decoded := r.WithContext(r.Context())
			decoded.Method, decoded.URL = method, new(*r.URL)
			decoded.URL.RawQuery = strings.Join(slices.Delete(params, i, i+1), "&")
			return decoded
		}
	}
	return r
}
