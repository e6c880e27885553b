package v1

import (
	"cmp"
	"net/http"
	"net/url"
	"regexp"
	"strings"
)

var (
	doubledSlashes = regexp.MustCompile(`//+`)
	dotSegment     = regexp.MustCompile(`/\.\.?(/|$)`)
)

// withKey makes a handler for which c.Key has no leading and no doubled slashes, except encoded
// ones. Consul redirects such a path, and programs that join a prefix and a key rely on that. The
// key depends only on the path, so a repeated request never reaches another key.
func withKey(serve func(serverCall) error) func(serverCall) error {
	return func(c serverCall) error {
		if path := c.HTTP().URL.Path; strings.Contains(path, "//") || strings.Contains(path, "/.") {
			if err := c.cleanKey(); err != nil {
				return err
			}
		}
		return serve(c)
	}
}

// cleanKey merges the slashes of c.Key. It refuses the writes that a redirect of Consul would send
// to keys far from those in the path.
func (c *call) cleanKey() error {
	r := c.HTTP()
	raw := doubledSlashes.ReplaceAllString(cmp.Or(r.URL.RawPath, r.URL.EscapedPath()), "/")
	key, err := url.PathUnescape(strings.TrimPrefix(raw, "/v1/kv/"))
	switch writes := r.Method == http.MethodPut || r.Method == http.MethodDelete; {
	case err != nil:
		return refuse("Malformed key: %v", err)
	case writes && key == "": // a prefix such as "$UNSET/" must not delete all keys
		return refuse("Missing key name: the path has only slashes; write a slash that begins a key as %%2F")
	case writes && dotSegment.MatchString(raw):
		return refuse(`Invalid key: the path has the segment "." or ".."; remove it, or write its dots as %%2E`)
	}
	c.Key = append(c.Key[:0], key...)
	return nil
}
