package ui

import (
	"bytes"
	"embed"
	"fmt"
	"html/template"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/neogan74/konsul/api"
)

//go:embed pages assets
var files embed.FS

// data is the input of a template, or a JSON object.
type data = map[string]any

func parsePages() *template.Template {
	return template.Must(template.New("").Funcs(template.FuncMap{
		"link": link, "name": quote, "size": size, "ago": ago, "round": round, "json": indented, "lower": strings.ToLower,
		"fields": strings.Fields, "hasSuffix": strings.HasSuffix, "trimPrefix": strings.TrimPrefix, "crumbs": crumbs, "base": path.Base,
	}).ParseFS(files, "pages/*.html"))
}

func protect(h http.Header) {
	h.Set("Content-Security-Policy", "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'")
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "same-origin")
	h.Set("Cache-Control", "no-store")
}

// page answers with a page about the cluster.
func (c *call) page(name, title string, d data) error {
	d["Title"], d["Node"], d["At"], d["Stale"], d["Params"] = title, c.Node().NodeID(), c.at, c.stale, c.params
	if past, err := c.Node().History(); err == nil {
		d["Oldest"], d["Newest"] = max(past.Oldest, 1), c.Node().Published()
	}
	return c.render(http.StatusOK, name, d)
}

func (c *call) render(status int, name string, d data) error {
	b, err := c.ui.execute(c.Request, name, d)
	if err != nil {
		return err
	}
	if err := api.Reserve(c.Request, len(b)); err != nil {
		return err
	}
	return c.Send(status, "text/html; charset=utf-8", b)
}

func (u *Console) execute(req *api.Request, name string, d data) ([]byte, error) {
	r := req.HTTP()
	d["ACL"] = req.ACL()
	d["Section"], _, _ = strings.Cut(strings.TrimPrefix(r.URL.Path, "/ui/"), "/")
	d["Who"], d["Path"] = u.logins.of(r).tokenID, r.URL.Path
	var b bytes.Buffer
	err := u.pages.ExecuteTemplate(&b, name, d)
	return b.Bytes(), err
}

// done answers a form: the browser goes to next and shows the message there.
func (c *call) done(err error, next, message string) error {
	if err != nil {
		return err
	}
	c.Header().Set("X-Konsul-Next", next)
	return c.Send(http.StatusOK, "text/plain; charset=utf-8", []byte(message))
}

func (u *Console) failPage(r *api.Request, f api.Failure) []byte {
	protect(r.Header())
	name, d := "error", data{"Title": http.StatusText(f.Status), "Failure": f}
	switch {
	case r.HTTP().Header.Get(formHeader) != "":
		name = "refused"
	case f.Status == http.StatusUnauthorized:
		name, d["Title"] = "sign-in", "Sign in"
	}
	b, err := u.execute(r, name, d)
	if err != nil {
		return []byte(template.HTMLEscapeString(f.Text))
	}
	return b
}

func redirect(c *call) error {
	c.Header().Set("Location", "/ui/")
	return c.Send(http.StatusFound, "text/plain", nil)
}

var assetTypes = map[string]string{".css": "text/css", ".js": "text/javascript", ".svg": "image/svg+xml"}

func asset(c *call) error {
	name := path.Base(c.HTTP().URL.Path)
	b, err := files.ReadFile("assets/" + name)
	if err != nil {
		return api.Fail(http.StatusNotFound, "not_found", "the console has no such file")
	}
	return c.Send(http.StatusOK, assetTypes[path.Ext(name)], b)
}

// link returns a URL with parameters, given as names and values in turn. It leaves out "" and index 0.
func link(to string, params ...any) string {
	q := url.Values{}
	for p := range slices.Chunk(params, 2) {
		if p[1] != nil && p[1] != "" && p[1] != uint64(0) {
			q.Set(fmt.Sprint(p[0]), fmt.Sprint(p[1]))
		}
	}
	return strings.TrimSuffix(to+"?"+q.Encode(), "?")
}

// paginate returns the part of a list that the parameter skip selects, and adds the links to other parts to d.
func paginate[T any](c *call, all []T, d data) []T {
	from, _ := strconv.Atoi(c.get("skip"))
	from = min(max(from, 0), len(all))
	to := min(from+pageSize, len(all))
	at := func(skip int) string {
		return link("", "name", c.get("name"), "q", c.get("q"), "at", c.at, "skip", skip)
	}
	if from > 0 {
		d["Previous"] = at(max(from-pageSize, 0))
	}
	if to < len(all) {
		d["Next"] = at(to)
	}
	d["Total"] = len(all)
	return all[from:to]
}
