package api

import (
	"net/url"

	"github.com/go-chi/chi/v5"

	"github.com/neogan74/konsul/internal/persistence/keys"
)

// pathParam returns a part of the path, percent-decoded.
func (c *call) pathParam(name string) (string, error) {
	value := chi.URLParam(c.r, name)
	if c.r.URL.RawPath == "" {
		return value, nil
	}
	return url.PathUnescape(value) // the router worked on the raw path
}

// pathName returns a part of the path that must be a name; what is for errors.
func (c *call) pathName(param, what string) (string, error) {
	name, err := c.pathParam(param)
	if err != nil {
		return "", badRequest("malformed %s: %v", what, err)
	}
	return name, checkName(what, name)
}

// queryName returns a parameter that must be a name; otherwise is the default.
func (c *call) queryName(param, otherwise string) (string, error) {
	name, given := c.query.text(param)
	if !given {
		return otherwise, nil
	}
	return name, checkName("parameter "+param, name)
}

// checkInPath returns the id of the check in the path.
func (c *call) checkInPath() (string, error) {
	id, err := c.pathParam("check")
	if err != nil {
		return "", badRequest("malformed check id: %v", err)
	}
	return id, checkID("check id", id)
}

// instanceInQuery returns the id of the instance in the query; otherwise is the default.
func (c *call) instanceInQuery(otherwise string) (string, error) {
	id, given := c.query.text("id")
	if !given {
		return otherwise, nil
	}
	return id, checkID("parameter id", id)
}

// checkName checks what names a service, session or node.
func checkName(what, name string) error {
	if keys.CheckName(name) != nil {
		return badName(what, name, "printable text without a slash")
	}
	return nil
}

// checkID checks the id of an instance or a check.
func checkID(what, id string) error {
	if keys.CheckID(id) != nil {
		return badName(what, id, "printable text")
	}
	return nil
}

func badName(what, name, rule string) error {
	f := badRequest("%s must be 1 to %d bytes of %s", what, keys.MaxNameLen, rule)
	if len(name) > keys.MaxNameLen {
		f.numbers = []number{{"limit", keys.MaxNameLen}}
	}
	return f
}
