package ui

import (
	"bytes"
	"embed"
	"html/template"
	"io"
	"iter"
	"net/http"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode/utf8"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service/admission"
)

//go:embed pages assets
var files embed.FS

// data is the input of a template.
type data = map[string]any

func parsePages() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"link":       link,
		"name":       quote,
		"size":       size,
		"ago":        ago,
		"round":      round,
		"json":       indented,
		"fields":     strings.Fields,
		"hasSuffix":  strings.HasSuffix,
		"trimPrefix": strings.TrimPrefix,
		"crumbs":     crumbs,
		"base":       path.Base,
		"expiry":     expiry,
		"excerpt":    excerpt,
		"pieces":     pieces,
		"formatTime": formatTime,
		"splitAfter": strings.SplitAfter,
		"author":     func(name string) author { return author(name) },
		"visible":    visible,
		"shell":      wire.ShellQuote,
	}).ParseFS(files, "pages/*.html"))
}

// pieces splits a long text between characters. A template escapes each value as a whole, which
// takes up to 30 times its size.
func pieces(text string) (all []string) {
	for text != "" {
		n := min(len(text), admission.SmallSize)
		for n < len(text) && !utf8.RuneStart(text[n]) {
			n++
		}
		all = append(all, text[:n])
		text = text[n:]
	}
	return all
}

func protect(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "+
		"connect-src 'self'; form-action 'self'; base-uri 'self'; frame-ancestors 'none'")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("X-Konsul-Console", "1") // tells the script that the response is not from a proxy
}

// page responds with a page about the cluster.
func (c *call) page(name, title string, d data) error {
	d["Title"] = title
	d["Node"] = c.nodeName(c.ui.svc.NodeID())
	d["At"] = c.at
	d["Stale"] = c.stale
	d["Params"] = c.params
	if c.at != 0 {
		d["AtTime"] = c.ui.svc.KV.TimeOf(c.at)
	}
	if history, err := c.ui.svc.KV.HistoryReport(); err == nil {
		d["Oldest"] = max(history.Oldest, 1)
		d["OldestTime"] = history.OldestTime
		if history.QuietOldest < history.Oldest {
			d["QuietOldest"] = max(history.QuietOldest, 1)
			d["QuietTime"] = history.QuietOldestTime
		}
		d["Newest"] = c.ui.svc.Published()
	}
	return c.render(http.StatusOK, name, d)
}

func (c *call) render(status int, name string, d data) error {
	if err := c.ui.execute(pageWriter{c.Request, status}, c.Request, name, d); err != nil {
		return err
	}
	return c.EndAs(status, api.HTML)
}

// pageBuffer is the size in bytes from which a page is streamed. The memory quota counts as much
// again for the data of the page.
const pageBuffer = 1 << 20

// pageWriter writes a page to the response.
type pageWriter struct {
	r      *api.Request
	status int
}

func (w pageWriter) Write(b []byte) (int, error) {
	w.r.Out = append(w.r.Out, b...)
	if len(w.r.Out) < pageBuffer {
		return len(b), nil
	}
	return len(b), w.r.PushAs(w.status, api.HTML)
}

func (u *Console) execute(w io.Writer, req *api.Request, name string, d data) error {
	r := req.HTTP()
	d["ACL"] = u.svc.Config().ACL
	d["Tabs"] = u.tabs(req.Caller())
	d["Section"] = sectionOf(r)
	d["SignedIn"] = u.svc.Tokens.SignedIn(req.Caller())
	d["Base"] = baseOf(r)
	d["Here"] = strings.TrimSuffix(pageOf(r)+"?"+r.URL.RawQuery, "?")
	d["Present"] = presentLink(r)
	return u.pages.ExecuteTemplate(w, name, d)
}

// maxNext bounds the URL in the header of a response, in bytes. By default, nginx responds with 502
// instead of a header of more than 4 KiB, and then avoids the node for all clients.
const maxNext = 2 << 10

// done responds to a form: the browser goes to next, a result of link, and shows the message there.
// If next is too long, it goes to the first page of the form's tab.
func (c *call) done(err error, next, message string) error {
	if err != nil {
		return err
	}
	if len(next) > maxNext {
		next = sectionOf(c.HTTP())
	}
	c.Header().Set("X-Konsul-Next", next)
	return c.Send(http.StatusOK, api.Text, []byte(message))
}

func (u *Console) sendError(r *api.Request, f api.Failure) (int, api.ContentType) {
	if home := u.home(r.Caller()); r.HTTP().URL.Path == "/ui/" && home != "./" && f.Status == http.StatusForbidden {
		protect(r.Header())
		r.Header().Set("Location", home)
		return http.StatusFound, api.Text
	}
	// A user must be able to leave a browser even if the node refuses all writes.
	unavailable := f.Status == http.StatusServiceUnavailable || f.Status == http.StatusTooManyRequests
	if unavailable && r.HTTP().URL.Path == "/ui/sign-out" {
		u.setCookie(r, "", -1)
	}
	r.Out = append(r.Out, u.failPage(r, f)...)
	return f.Status, api.HTML
}

func (u *Console) failPage(r *api.Request, f api.Failure) []byte {
	protect(r.Header())
	name := "error"
	d := data{"Title": http.StatusText(f.Status), "Failure": f, "Token": r.Caller().Token() != nil}
	switch {
	case r.HTTP().Header.Get(formHeader) != "":
		name = "refused"
		d["Partial"] = r.HTTP().URL.Path == "/ui/activity/undo" // it can be many writes
	case f.Status == http.StatusUnauthorized:
		name = "sign-in"
		d["Title"] = "Sign in"
	}
	var b bytes.Buffer
	if u.execute(&b, r, name, d) != nil {
		return []byte(template.HTMLEscapeString(f.Text))
	}
	return b.Bytes()
}

var assetTypes = map[string]string{".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}

func asset(c *call) error {
	name := path.Base(c.HTTP().URL.Path)
	b, err := files.ReadFile("assets/" + name)
	if err != nil {
		return api.Fail(http.StatusNotFound, "not_found", "the console has no such file")
	}
	return c.Send(http.StatusOK, api.ContentType{assetTypes[path.Ext(name)]}, b)
}

// part is one page of a list, with the links to its neighbors.
type part[T any] struct {
	Rows           []T
	Previous, Next string
}

// paginate returns a page of a list. The parameter param has the number of items to skip. It reads
// the list only to the end of the page, and calls row only for the items on it.
func (c *call) paginate[T, R any](param string, all iter.Seq[T], row func(T) R) (p part[R]) {
	from, _ := strconv.Atoi(c.get(param))
	from = max(from, 0)
	at := func(skip int) string {
		return link(c.url, "name", c.get("name"), "id", c.get("id"), "q", c.get("q"), "at", c.at, param, skip)
	}
	if from > 0 {
		p.Previous = at(max(from-pageSize, 0))
	}
	skipped := 0
	for item := range all {
		switch {
		case skipped < from:
			skipped++
		case len(p.Rows) < pageSize:
			p.Rows = append(p.Rows, row(item))
		default:
			p.Next = at(from + pageSize)
			return p
		}
	}
	return p
}

// itself is the row function of paginate for items that are rows already.
func itself[T any](item T) T { return item }

// paginateSlice is paginate for the only list of a page. It adds the links to d.
func (c *call) paginateSlice[T any](all []T, d data) []T {
	p := c.paginate("skip", slices.Values(all), itself)
	d["Previous"] = p.Previous
	d["Next"] = p.Next
	return p.Rows
}
