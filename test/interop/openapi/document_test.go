package openapi

import (
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/native"
	"github.com/neogan74/konsul/internal/security/acl"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/permission"
)

// The document is valid, and agrees with the program's routes, permissions and error codes.
func TestOpenAPIIsComplete(t *testing.T) {
	t.Parallel()
	s, node := apitest.StartLocal(t)
	doc := newCheckedClient(t, s).doc
	require.NoError(t, doc.Validate(t.Context()))

	t.Run("routes", func(t *testing.T) {
		operations := map[string]*openapi3.Operation{}
		for path, item := range doc.Paths.Map() {
			for method, op := range item.Operations() {
				operations[method+" "+path] = op
			}
		}
		svc := service.New(service.Config{}, node, &apitest.Cluster{})
		for _, rt := range append(native.Frontend(svc, native.Config{}).Routes, hostRoutes(svc)...) {
			name := rt.Method + " " + rt.Pattern
			if op := operations[name]; assert.NotNil(t, op, "openapi.yaml lacks %s", name) {
				checkOperation(t, doc, op, rt.Permission)
			}
			delete(operations, name)
		}
		assert.Empty(t, slices.Sorted(maps.Keys(operations)), "operations without a route")
	})

	t.Run("codes", func(t *testing.T) {
		codes := doc.Components.Schemas["ErrorCode"].Value
		statuses := map[string]int{}
		for _, row := range regexp.MustCompile(`\| (\d+) \| (.*) \|`).FindAllStringSubmatch(codes.Description, -1) {
			for code := range strings.SplitSeq(row[2], ", ") {
				statuses[code], _ = strconv.Atoi(row[1])
			}
		}
		assert.Equal(t, api.Statuses, statuses)
	})

	t.Run("components have distinct names", func(t *testing.T) { // generators name their types after them
		c := doc.Components
		names := slices.Concat(slices.Collect(maps.Keys(c.Schemas)), slices.Collect(maps.Keys(c.Parameters)),
			slices.Collect(maps.Keys(c.Headers)), slices.Collect(maps.Keys(c.RequestBodies)),
			slices.Collect(maps.Keys(c.Responses)))
		seen := map[string]bool{}
		for _, name := range names {
			assert.False(t, seen[name], name)
			seen[name] = true
		}
	})
}

func checkOperation(t *testing.T, doc *openapi3.T, op *openapi3.Operation, p permission.Permission) {
	t.Helper()
	id := op.OperationID
	assert.True(t, id != "" && op.Summary != "" && op.Responses.Default() != nil,
		"%q lacks an id, a summary or errors", id)
	assert.True(t, len(op.Tags) == 1 && doc.Tags.Get(op.Tags[0]) != nil, "%s has the tags %q", id, op.Tags)
	assert.Equal(t, strings.ReplaceAll(apitest.DescribePermission(p), "`", ""), op.Extensions["x-permission"], id)
	for status, response := range op.Responses.Map() {
		assert.Len(t, response.Value.Content, 1, "%s %s: generated code decodes only one media type", id, status)
	}
	switch {
	case id == "getAccess", id == "queryDNS":
		assert.Nil(t, op.Security, "the result of %s depends on the token, so generated code must send it", id)
	case p.String() == permission.Open.String():
		assert.Equal(t, &openapi3.SecurityRequirements{}, op.Security, "%s needs no token", id)
	case p.String() == permission.AnyToken.String(), p.About(acl.ACL):
		assert.Equal(t, &openapi3.SecurityRequirements{{"bearer": {}}, {"tokenHeader": {}}}, op.Security,
			"%s always needs a token", id)
	default:
		assert.Nil(t, op.Security, "%s has the default security", id)
	}
}

// The validation detects each kind of difference between a response and the document.
func TestOpenAPIRejectsWrongResponses(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	c := newCheckedClient(t, s)
	put, in := c.do(200, "PUT /kv/a", `{"value":"1"}`), c.request("PUT /kv/a", "")
	for _, wrong := range []struct{ old, new, problem string }{
		{`"key":`, `"owner":"me","key":`, "owner"},
		{`"key":"a",`, ``, "key"},
		{`"key":"a"`, `"key":1`, "string"},
		{`"modify_index":`, `"modify_index":-`, "modify_index"},
	} {
		body := strings.Replace(string(put.Body), wrong.old, wrong.new, 1)
		assert.ErrorContains(t, c.checkResponse(in, 200, put.Header, []byte(body)), wrong.problem, body)
	}
	assert.ErrorContains(t, c.checkResponse(in, 400, put.Header, []byte(`{"error":"","code":"new"}`)), "code new")
	log := c.do(200, "GET /changes", "")
	unknown := strings.Replace(string(log.Body), `"created"`, `"renamed"`, 1)
	assert.ErrorContains(t, c.checkResponse(c.request("GET /changes", ""), 200, log.Header, []byte(unknown)), "kind")
	assert.ErrorContains(t, c.checkResponse(in, 201, put.Header, put.Body), "status 201")
	put.Header.Del("X-Konsul-Index")
	put.Header.Set("X-Konsul-Other", "1")
	err := c.checkResponse(in, 200, put.Header, put.Body)
	assert.ErrorContains(t, err, "X-Konsul-Index")
	assert.ErrorContains(t, err, "X-Konsul-Other")
}

// Each struct of the packages wire and document has a schema with all its JSON fields. This finds
// an optional field that no request of the tests uses.
func TestOpenAPIHasTheWireFields(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	var schemas []*openapi3.SchemaRef
	for _, schema := range newCheckedClient(t, s).doc.Components.Schemas {
		schemas = slices.AppendSeq(append(schemas, schema), maps.Values(schema.Value.Properties))
	}
	var files []string
	for _, pattern := range []string{"client/wire/*.go", "consul/hostapi/bodies.go", "api/native/document/*.go"} {
		more, err := filepath.Glob("../../../" + pattern)
		require.NoError(t, err)
		require.NotEmpty(t, more, pattern)
		files = append(files, more...)
	}
	for _, file := range slices.DeleteFunc(files, func(f string) bool { return strings.HasSuffix(f, "_test.go") }) {
		source, err := os.ReadFile(file)
		require.NoError(t, err)
		structType := regexp.MustCompile(`(?ms)^type (\w+) struct \{$(.*?)^\}`)
		for _, decl := range structType.FindAllStringSubmatch(string(source), -1) {
			var fields []string
			for _, tag := range regexp.MustCompile(`(?m)^\t\S.*json:"(\w+)`).FindAllStringSubmatch(decl[2], -1) {
				fields = append(fields, tag[1])
			}
			hasAll := func(s *openapi3.SchemaRef) bool {
				return !slices.ContainsFunc(fields, func(name string) bool { return s.Value.Properties[name] == nil })
			}
			assert.True(t, slices.ContainsFunc(schemas, hasAll), "no schema has all fields of %s in %s: %s",
				decl[1], file, fields)
		}
	}
}
