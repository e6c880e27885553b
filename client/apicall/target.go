package apicall

import (
	"fmt"
	"net/url"
	"strings"
)

// keysPath precedes the key in the path of a request for one key.
const keysPath = "/kv/"

// urlAt returns the URL of an attempt.
//
// A proxy may normalize the path, as nginx does when it removes a prefix. The key "a//b" would
// become "a/b", and the key "../sessions" another route. So such a key goes into the query. Other
// names have no such form, and are refused below a prefix if they could select another route.
func (r *Request) urlAt(address *endpoint) (*url.URL, error) {
	rawPath := r.Path
	path, err := url.PathUnescape(rawPath)
	if err != nil {
		return nil, err
	}
	query := r.queryOfAttempt(r.Query.Encode())
	key, isKey := strings.CutPrefix(path, keysPath)
	if isKey && mayBeNormalized(path) {
		path, rawPath = keysPath, keysPath
		query = strings.TrimSuffix("key="+url.QueryEscape(key)+"&"+query, "&")
	}
	if err := address.checkPath(path); err != nil {
		return nil, err
	}
	// Path and RawPath together make net/http send RawPath as it is: no cleaning, no re-encoding.
	return &url.URL{
		Scheme: address.Scheme, Host: address.target,
		Path: address.Path + path, RawPath: address.Path + rawPath, RawQuery: query,
	}, nil
}

// checkPath refuses a decoded path that could leave the path of the address. The proxy would send
// "/konsul/../other" to another application, together with the token.
func (e *endpoint) checkPath(path string) error {
	if e.Path != "" && hasDotSegment(path) {
		return fmt.Errorf("a proxy would remove the dots from the path %q: use the address of a node", path)
	}
	return nil
}

// mayBeNormalized reports whether a proxy may change or refuse a decoded path.
func mayBeNormalized(path string) bool {
	return hasDotSegment(path) || strings.Contains(path, "//") || strings.Contains(path, "\x00")
}

// hasDotSegment reports whether a decoded path has the segment "." or "..".
func hasDotSegment(path string) bool {
	for segment := range strings.SplitSeq(path, "/") {
		if segment == "." || segment == ".." {
			return true
		}
	}
	return false
}
