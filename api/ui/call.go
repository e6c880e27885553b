package ui

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/apierror"
)

const (
	// formHeader has a random id of the page that sends a form.
	formHeader = api.FormHeader
	// maxForm is enough for the largest value in hex.
	maxForm  = 2 << 20
	pageSize = 100
)

// call is one request to the console.
type call struct {
	*api.Request
	ui         *Console
	url        string     // of the page, without parameters
	params     url.Values // of the query and the form
	at         uint64     // the index to show; 0 = the newest
	until      time.Time  // replaces at in Activity, if the history has no state for the time
	afterUntil uint64     // an index whose time is later than until
	stale      bool
}

func (u *Console) with(serve func(*call) error) func(*api.Request) error {
	return func(r *api.Request) (err error) {
		protect(r.Header())
		c := &call{Request: r, ui: u, url: pageOf(r.HTTP()), stale: u.stale(r.HTTP())}
		c.params, err = url.ParseQuery(r.HTTP().URL.RawQuery)
		if err != nil {
			return apierror.BadRequest("the address of the page is malformed: %v; write ; as %%3B and %% as %%25", err)
		}
		if err := c.selectState(); err != nil {
			return c.explainCompacted(err)
		}
		if r.HTTP().Method == http.MethodPost {
			if err := c.readForm(); err != nil {
				return err
			}
			if err := c.stateName(); err != nil {
				return err
			}
		}
		err = serve(c)
		if err != nil && !r.Caller().HasSubject() {
			c.addSubjects()
		}
		return c.explainCompacted(err)
	}
}

// stateName gives the console's writes an author on a cluster without tokens. Otherwise a person's
// edit could pass for the noise of unnamed programs. It keeps a name that a proxy has stated.
func (c *call) stateName() error {
	if c.Caller().StatedName() != "" {
		return nil
	}
	return c.Caller().StateName([]string{"console"})
}

// addSubjects adds the names in the parameters to the audit log, for a request that has failed
// before an operation has added them. It omits the parameter id, which can be that of a session.
func (c *call) addSubjects() {
	for _, param := range [...]string{"key", "prefix", "name"} {
		if name := c.get(param); name != "" {
			c.Caller().AddSubject([]byte(name))
		}
	}
}

func (c *call) readForm() error {
	if c.HTTP().Header.Get(formHeader) == "" {
		return api.Fail(http.StatusForbidden, "forbidden",
			"the form was not sent by the console: allow JavaScript and reload the page")
	}
	form, err := c.ReadForm(maxForm)
	maps.Copy(c.params, form)
	c.Caller().Message = c.get("message")
	return err
}

func (c *call) get(name string) string { return c.params.Get(name) }

// readOptions selects the state that the page shows.
func (c *call) readOptions() service.ReadOptions { return c.readAt(c.at) }

// readAt selects the state at an index; 0 = the newest.
func (c *call) readAt(index uint64) service.ReadOptions {
	return service.ReadOptions{Stale: c.stale, At: wire.Point{Index: index}}
}

// writer returns the caller with an idempotency key. The same form of the same page is applied
// once, however often it is sent.
func (c *call) writer() *service.Caller {
	id := sha256.New()
	fmt.Fprintf(id, "%q %q %s", c.HTTP().Header.Get(formHeader), c.HTTP().URL.RequestURI(), c.Body)
	c.Caller().IdempotencyKey = hex.EncodeToString(id.Sum(nil))
	return c.Caller()
}

// view opens the state that the page shows. The caller closes it.
func (c *call) view() (service.View, error) {
	v, _, err := c.ui.svc.Read(c.Context(), c.Caller(), c.readOptions())
	return v, err
}
