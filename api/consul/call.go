package consul

import (
	"bytes"
	"context"
	"encoding/json"
	"math/rand/v2"
	"net/http"
	"net/url"
	"strconv"
	"time"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/fsm"
)

const (
	defaultWait = 5 * time.Minute
	maxWait     = 10 * time.Minute
	// maxIdle is how many entries may have passed for an answer after a wait without a change to have the client's index.
	// With a much older one, the next wait would search the history.
	maxIdle = 1 << 14
)

// call is one request to /v1.
type call struct {
	*api.Request
	surface *surface
	query   url.Values
	read    api.ReadRequest // the consistency; Wait and After are set for a blocking query
	wait    time.Duration   // how long a blocking query may take
}

// with makes a handler that has read the parameters that all requests share.
func (f *surface) with(serve func(*call) error) func(*api.Request) error {
	return func(r *api.Request) error {
		c := &call{Request: r, surface: f}
		if err := c.parse(); err != nil {
			return err
		}
		return serve(c)
	}
}

// has reports whether a parameter is there: several are sent without a value.
func (c *call) has(name string) bool { return c.query.Has(name) }

func (c *call) parse() error {
	if raw := c.HTTP().URL.RawQuery; raw != "" {
		c.query = c.HTTP().URL.Query()
	}
	if dc := c.query.Get("dc"); dc != "" && dc != c.surface.cfg.Datacenter {
		return api.Fail(http.StatusInternalServerError, "bad_request", "No path to datacenter")
	}
	for _, name := range [...]string{"ns", "partition"} {
		if v := c.query.Get(name); v != "" && v != "default" {
			return refuse("Invalid query parameter: %q - %s are an Enterprise feature of Consul", name, map[string]string{"ns": "namespaces", "partition": "partitions"}[name])
		}
	}
	if c.read.Stale = c.has("stale"); c.read.Stale && c.has("consistent") {
		return refuse("Cannot specify ?stale with ?consistent, conflicting semantics.")
	}
	if v := c.query.Get("max_stale"); v != "" && c.read.Stale {
		d, err := time.ParseDuration(v)
		if err != nil || d < 0 {
			return refuse("Invalid max_stale value %q", v)
		}
		c.read.MaxStale = max(d, 1)
	}
	return c.parseWait()
}

func (c *call) parseWait() (err error) {
	wait := defaultWait
	if v := c.query.Get("wait"); v != "" {
		if wait, err = time.ParseDuration(v); err != nil || wait < 0 {
			return refuse("Invalid wait time")
		}
	}
	if v := c.query.Get("index"); v != "" {
		if c.read.After, err = strconv.ParseUint(v, 10, 64); err != nil {
			return refuse("Invalid index")
		}
	}
	if wait == 0 {
		wait = defaultWait
	}
	wait = min(wait, maxWait)
	c.wait = wait + rand.N(wait/16+1) // so that clients that began together do not return together
	if c.read.After > 0 {
		c.read.Wait = c.wait
	}
	return nil
}

// open opens the version to answer a list from, and sets the headers. A blocking query first waits for a change that
// one of the filters matches. The caller closes the view.
func (c *call) open(filters ...fsm.Filter) (api.View, error) {
	if err := c.checkIndex(); err != nil {
		return nil, err
	}
	v, changed, err := c.Read(c.read, filters...)
	if err != nil {
		return nil, err
	}
	if changed || v.Index()-min(c.read.After, v.Index()) > maxIdle {
		c.describe(v.Index())
	} else {
		c.describe(c.read.After)
	}
	return v, nil
}

// checkIndex clears Wait if the request's index is higher than every index of the cluster, for example because the
// cluster was set up anew.
func (c *call) checkIndex() error {
	if c.read.Wait == 0 || c.read.After <= c.Node().Published() {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.HTTP().Context(), time.Second)
	defer cancel()
	newest, err := c.Node().ReadIndex(ctx)
	if err == nil && newest >= c.read.After {
		return nil // this node lags
	}
	if err == nil || c.read.Stale {
		c.read.Wait = 0
		return nil
	}
	return err
}

// describe sets the headers of every answer to a read. Some clients fail without the index, or if it is 0.
func (c *call) describe(index uint64) {
	h := c.Header()
	h["X-Consul-Index"] = []string{strconv.FormatUint(max(index, 1), 10)}
	_, _, known := c.Node().Leader()
	h["X-Consul-Knownleader"] = []string{strconv.FormatBool(known)}
	h["X-Consul-Lastcontact"] = []string{strconv.FormatInt(max(c.Node().LastContact(), 0).Milliseconds(), 10)}
}

const mediaJSON = "application/json"

// reply sends a small answer as JSON.
func (c *call) reply(v any) error { return c.replyWith(http.StatusOK, v) }

func (c *call) replyWith(status int, v any) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return c.Send(status, mediaJSON, c.indented(b))
}

const indent = "    "

// indented formats JSON for the parameter pretty.
func (c *call) indented(b []byte) []byte {
	if !c.has("pretty") {
		return b
	}
	var out bytes.Buffer
	if json.Indent(&out, b, "", indent) != nil {
		return b
	}
	return append(out.Bytes(), '\n')
}

// list is a JSON array that is sent while it is written.
type list struct {
	c      *call
	out    []byte
	n      int
	filter *filter // nil = all elements
}

func (c *call) list() *list { return &list{c: c, out: append(c.Buffer(), '[')} }

// add appends an element, unless the filter leaves it out.
func (l *list) add(element []byte) (err error) {
	if l.filter != nil {
		if takes, err := l.filter.takes(element); !takes || err != nil {
			return err
		}
	}
	if l.n > 0 {
		l.out = append(l.out, ',')
	}
	l.n++
	if !l.c.has("pretty") {
		l.out = append(l.out, element...)
	} else {
		var pretty bytes.Buffer
		if err := json.Indent(&pretty, element, indent, indent); err != nil {
			return err
		}
		l.out = append(append(l.out, "\n"+indent...), pretty.Bytes()...)
	}
	l.out, err = l.c.Push(l.out)
	return err
}

func (l *list) end() error {
	if l.n > 0 && l.c.has("pretty") {
		l.out = append(l.out, '\n')
	}
	return l.c.End(append(l.out, ']'))
}
