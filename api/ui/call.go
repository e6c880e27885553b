package ui

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"

	"github.com/neogan74/konsul/api"
)

const (
	// formHeader has a random id of the page that sends a form. Pages of other origins cannot send it.
	formHeader = "X-Konsul-Form"
	// maxForm is enough for the largest value in hex.
	maxForm  = 2 << 20
	pageSize = 100
)

// call is one request to the console.
type call struct {
	*api.Request
	ui     *Console
	params url.Values // of the query and the form
	at     uint64     // the index to show; 0 = the newest
	stale  bool
}

func (u *Console) with(serve func(*call) error) func(*api.Request) error {
	return func(r *api.Request) (err error) {
		protect(r.Header())
		c := &call{Request: r, ui: u, params: r.HTTP().URL.Query(), stale: u.stale(r.HTTP())}
		if c.at, err = strconv.ParseUint(cmp.Or(c.get("at"), "0"), 10, 64); err != nil {
			return refuse("the index must be a whole number")
		}
		if r.HTTP().Method == http.MethodPost {
			if err := c.readForm(); err != nil {
				return err
			}
		}
		return serve(c)
	}
}

func (c *call) readForm() error {
	if c.HTTP().Header.Get(formHeader) == "" {
		return api.Fail(http.StatusForbidden, "forbidden", "the form was not sent by the console: allow JavaScript and reload the page")
	}
	body, err := c.Body("the form", maxForm)
	if err != nil {
		return err
	}
	form, err := url.ParseQuery(string(body))
	if err != nil {
		return refuse("the form is malformed: reload the page")
	}
	maps.Copy(c.params, form)
	return nil
}

func (c *call) get(name string) string { return c.params.Get(name) }

func refuse(format string, args ...any) error {
	return api.Fail(http.StatusBadRequest, "bad_request", fmt.Sprintf(format, args...))
}

// view opens the state that the page shows. The caller closes it.
func (c *call) view() (api.View, error) {
	v, _, err := c.Read(api.ReadRequest{Stale: c.stale, At: c.at})
	return v, err
}

// read asks the API for the state that the page shows.
func (c *call) read(out any, path string, params ...any) error {
	if c.stale {
		params = append(params, "consistency", "stale")
	}
	return c.ask(http.MethodGet, link(path, append(params, "at", c.at)...), nil, out)
}

// write changes data. The same write of the same page is applied once, however often it is sent.
func (c *call) write(method, target string, body []byte) error {
	id := sha256.Sum256(fmt.Appendf(nil, "%q %s %s %s", c.HTTP().Header.Get(formHeader), method, target, body))
	return c.ask(method, target, body, nil, "Idempotency-Key", hex.EncodeToString(id[:]))
}

func (c *call) askJSON(method, target string, in data, out any) error {
	body, err := json.Marshal(in)
	if err != nil {
		return err
	}
	return c.ask(method, target, body, out)
}

// ask sends a request to the API and decodes the answer into out. header has names and values in turn.
func (c *call) ask(method, target string, body []byte, out any, header ...string) error {
	req, err := http.NewRequest(method, target, bytes.NewReader(body))
	if err != nil {
		return err
	}
	for pair := range slices.Chunk(header, 2) {
		req.Header.Set(pair[0], pair[1])
	}
	status, answer, err := api.Ask(c.Request, req)
	if err != nil {
		return err
	}
	var failed struct{ Error, Code string }
	if status >= http.StatusBadRequest && json.Unmarshal(answer, &failed) == nil && failed.Code != "" {
		return &refusal{api.Fail(status, failed.Code, failed.Error), status}
	}
	if out == nil {
		out = new(struct{})
	}
	return json.Unmarshal(answer, out)
}

// relay answers with a stream of the API.
func (c *call) relay(target string) error {
	ctx := cmp.Or(c.ui.logins.of(c.HTTP()).active, c.HTTP().Context())
	req, err := http.NewRequestWithContext(ctx, c.HTTP().Method, target, http.NoBody)
	if err == nil {
		api.Relay(c.Request, req)
	}
	return err
}

// refusal is an error that the API has answered with.
type refusal struct {
	error
	status int
}

func (r *refusal) Unwrap() error { return r.error }

func hasStatus(err error, status int) bool {
	var r *refusal
	return errors.As(err, &r) && r.status == status
}
