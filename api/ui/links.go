package ui

import (
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/neogan74/konsul/api"
)

// A proxy may serve the console below a path such as /konsul/ without telling the node. So all URLs
// are relative to the console's directory, as in "keys/edit?key=a". Each page names that directory
// in its <base> element.

// baseOf returns the URL of the console's directory, relative to the requested page.
func baseOf(r *http.Request) string {
	path, _, _ := strings.Cut(r.RequestURI, "?") // the router may have changed r.URL
	_, rest, found := strings.Cut(path, "/ui/")
	if !found {
		return "ui/"
	}
	return "./" + strings.Repeat("../", strings.Count(rest, "/"))
}

// pageOf returns the URL of the requested page without its parameters. The dot keeps a path with a
// colon or with more slashes from naming another site.
func pageOf(r *http.Request) string { return "." + strings.TrimPrefix(r.URL.EscapedPath(), "/ui") }

// link returns a URL with parameters, given as names and values in turn. It leaves out
// "" and index 0. Keys must be parameters, because browsers clean paths.
func link(to string, params ...any) string {
	q := url.Values{}
	for p := range slices.Chunk(params, 2) {
		if p[1] != nil && p[1] != "" && p[1] != uint64(0) {
			q.Set(fmt.Sprint(p[0]), fmt.Sprint(p[1]))
		}
	}
	return strings.TrimSuffix(to+"?"+q.Encode(), "?")
}

// redirect leads from /ui to /ui/.
func redirect(c *call) error {
	c.Header().Set("Location", baseOf(c.HTTP()))
	return c.Send(http.StatusFound, api.Text, nil)
}
