package openapi

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/go-chi/chi/v5"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
)

func init() {
	for _, text := range []string{"text/event-stream", "application/dns-message"} {
		openapi3filter.RegisterBodyDecoder(text, openapi3filter.PlainBodyDecoder)
	}
}

// checkedClient validates each request and response against the document that the node serves.
// Unlike a user's client, it refuses fields and values that the document lacks.
type checkedClient struct {
	t      *testing.T
	server *apitest.Server
	secret string
	doc    *openapi3.T
	routes map[string]*routers.Route // by method and pattern of mux
	mux    *chi.Mux
	// seen has "operation status" for each response, and "operation parameter" for each parameter
	// that the node has accepted.
	seen map[string]bool
}

func newCheckedClient(t *testing.T, s *apitest.Server) *checkedClient {
	t.Helper()
	doc := loadDocument(t, s)
	closeSchemas(doc)
	c := &checkedClient{
		t:      t,
		server: s,
		doc:    doc,
		routes: map[string]*routers.Route{},
		mux:    chi.NewMux(),
		seen:   map[string]bool{},
	}
	for path, item := range doc.Paths.Map() {
		pattern := strings.Replace(path, "{key}", "*", 1) // a key may have slashes
		for method, op := range item.Operations() {
			c.mux.Method(method, pattern, http.NotFoundHandler())
			c.routes[method+" "+pattern] = &routers.Route{
				Spec:      doc,
				Path:      path,
				PathItem:  item,
				Method:    method,
				Operation: op,
			}
		}
	}
	return c
}

// on returns the client for another node or token.
func (c checkedClient) on(s *apitest.Server, secret string) *checkedClient {
	c.server, c.secret = s, secret
	return &c
}

// do sends a request such as "PUT /kv/a", and checks its status. A body is JSON unless header has
// another content type.
func (c *checkedClient) do(status int, request, body string, header ...string) *apitest.Response {
	c.t.Helper()
	in := c.request(request, body, header...)
	method, target, _ := strings.Cut(request, " ")
	a := c.server.Do(method, target, body, pairs(in.Request.Header)...)
	require.Equal(c.t, status, a.Status, "%s: %s", request, a.Body)
	assert.NoError(c.t, c.checkResponse(in, a.Status, a.Header, a.Body), "%s: %.2000s", request, a.Body)
	return a
}

// watch opens a watch. The function that it returns validates the next events, which must have
// these kinds.
func (c *checkedClient) watch(target string, header ...string) func(kinds ...string) {
	c.t.Helper()
	target += "&wait=1h"
	in := c.request("GET "+target, "", header...)
	events := c.server.Watch(target, pairs(in.Request.Header)...)
	assert.NoError(c.t, c.checkResponse(in, 200, events.Header, nil), target)
	schemas := in.Route.Operation.Responses.Status(
		200).Value.Content["text/event-stream"].Extensions["x-events"].(map[string]any)
	return func(kinds ...string) {
		c.t.Helper()
		defer events.Close()
		for _, kind := range kinds {
			event := events.Next()
			require.Equal(c.t, kind, event.Event, event.Data)
			name := strings.TrimPrefix(schemas[kind].(map[string]any)["$ref"].(string), "#/components/schemas/")
			var data any
			require.NoError(c.t, json.Unmarshal([]byte(event.Data), &data))
			assert.NoError(c.t, c.doc.Components.Schemas[name].Value.VisitJSON(data), "%s: %s", target, event.Data)
		}
	}
}

// request builds and validates a request.
func (c *checkedClient) request(request, body string, header ...string) *openapi3filter.RequestValidationInput {
	c.t.Helper()
	method, target, _ := strings.Cut(request, " ")
	r := c.server.Request(method, target, strings.NewReader(body), header...)
	match := chi.NewRouteContext()
	route := c.routes[method+" "+c.mux.Find(match, method, r.URL.RawPath)]
	require.NotNil(c.t, route, "openapi.yaml has no operation for %s", request)
	params := map[string]string{}
	for i, name := range match.URLParams.Keys {
		params[strings.Replace(name, "*", "key", 1)] = match.URLParams.Values[i]
	}
	if body != "" {
		r.Header.Set("Content-Type", cmp.Or(r.Header.Get("Content-Type"), "application/json"))
		assert.NotNil(c.t, route.Operation.RequestBody, "%s has no body in openapi.yaml", request)
	}
	if c.secret != "" {
		r.Header.Set("Authorization", "Bearer "+c.secret)
	}
	for name := range r.URL.Query() {
		assert.NotNil(c.t, route.Operation.Parameters.GetByInAndName("query", name),
			"%s: openapi.yaml lacks the parameter %s", request, name)
	}
	in := &openapi3filter.RequestValidationInput{
		Request:    r,
		PathParams: params,
		Route:      route,
		Options: &openapi3filter.Options{
			AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, SkipSettingDefaults: true,
			ExcludeRequestBody: body == "" && r.Header.Get("Content-Type") != "", // it would decode nothing as JSON
		},
	}
	assert.NoError(c.t, openapi3filter.ValidateRequest(c.t.Context(), in), "%s %s", request, body)
	return in
}

// checkResponse validates a response, and records it in c.seen.
func (c *checkedClient) checkResponse(
	in *openapi3filter.RequestValidationInput, status int, header http.Header, body []byte,
) error {
	op := in.Route.Operation
	c.seen[fmt.Sprint(op.OperationID, " ", status)] = true
	for _, p := range op.Parameters {
		name := p.Value.Name
		if status < 300 && (in.Request.URL.Query().Has(name) || in.Request.Header.Get(name) != "") {
			c.seen[op.OperationID+" "+name] = true
		}
	}
	response := op.Responses.Status(status)
	if response == nil && (status < 400 || slices.Contains([]int{404, 409, 410}, status)) {
		return fmt.Errorf("%s does not list the status %d", op.OperationID, status)
	}
	err := openapi3filter.ValidateResponse(c.t.Context(), &openapi3filter.ResponseValidationInput{
		RequestValidationInput: in, Status: status, Header: header, Body: io.NopCloser(bytes.NewReader(body)),
	})
	for name := range header {
		if strings.HasPrefix(name, "X-Konsul-") && cmp.Or(response, op.Responses.Default()).Value.Headers[name] == nil {
			err = errors.Join(err, fmt.Errorf("%s does not list the header %s", op.OperationID, name))
		}
	}
	var failure struct{ Code string }
	if status >= 400 && json.Unmarshal(body, &failure) == nil && failure.Code != "" &&
		api.Statuses[failure.Code] != status {
		err = errors.Join(err, fmt.Errorf("the code %s has the status %d", failure.Code, status))
	}
	return err
}

// untested returns the success statuses and the optional parameters that no request has covered.
func (c *checkedClient) untested() (missing []string) {
	for _, route := range c.routes {
		op := route.Operation
		for _, status := range op.Responses.Keys() {
			if status[0] == '2' {
				missing = append(missing, op.OperationID+" "+status)
			}
		}
		for _, p := range op.Parameters {
			if p.Value.In != "path" {
				missing = append(missing, op.OperationID+" "+p.Value.Name)
			}
		}
	}
	slices.Sort(missing)
	return slices.DeleteFunc(missing, func(name string) bool { return c.seen[name] })
}

// pairs returns a header as names and values in turn.
func pairs(h http.Header) (list []string) {
	for name := range h {
		list = append(list, name, h.Get(name))
	}
	return list
}
