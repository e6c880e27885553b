package v1

import (
	"net/http"
	"time"

	"github.com/neogan74/konsul/api"
)

// emptyLists has the responses to a caller that may read nothing of a list. Consul filters these
// lists instead of refusing them, and programs request them without a token to test the connection.
var emptyLists = map[string]string{
	api.KeyPattern: "[]",

	"/agent/members":  "[]",
	"/agent/services": "{}",
	"/agent/checks":   "{}",

	"/catalog/nodes":                "[]",
	"/catalog/node/{node}":          "null",
	"/catalog/node-services/{node}": `{"Node":null,"Services":[]}`,
	"/catalog/services":             "{}",
	"/catalog/service/{name}":       "[]",

	"/health/node/{node}":    "[]",
	"/health/state/{state}":  "[]",
	"/health/checks/{name}":  "[]",
	"/health/service/{name}": "[]",

	"/session/info/{session}": "[]",
	"/session/node/{node}":    "[]",
	"/session/list":           "[]",
	"/event/list":             "[]",
}

const (
	// emptyIndex is the index of these responses. It reveals no change, and each list with contents
	// has a higher one.
	emptyIndex = 1
	// maxEmptyWait bounds their blocking queries, so that clients soon use a new permission.
	maxEmptyWait = 10 * time.Second
)

// denied returns api.Route.Denied for an endpoint; nil if the endpoint refuses such callers.
func (f *frontend) denied(method, pattern string) func(*api.Request, error) error {
	body, ok := emptyLists[pattern]
	if !ok || method != http.MethodGet {
		return nil
	}
	return func(r *api.Request, refusal error) error {
		return f.with(get(pattern), func(c *call) error {
			status := http.StatusOK
			body := body
			switch {
			case pattern != api.KeyPattern, c.has("keys") && len(c.Key) == 0:
			case c.has("keys"), c.has("recurse"):
				status = http.StatusNotFound
				body = ""
			default:
				return refusal
			}
			return c.sendEmpty(status, body)
		})(r)
	}
}

func (c *call) sendEmpty(status int, body string) error {
	if c.read.After == emptyIndex {
		if err := c.frontend.node.Pause(c.Context(), c.Caller(), min(c.wait, maxEmptyWait)); err != nil {
			return err
		}
	}
	c.describe(emptyIndex)
	c.Header().Set("X-Consul-Results-Filtered-By-ACLs", "true")
	return c.Send(status, api.JSON, []byte(body))
}
