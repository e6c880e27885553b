package openapi

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/getkin/kin-openapi/openapi3"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

// A typed language can read a field of a union only with a cast.
func TestCommonResponsesHaveOneType(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	doc := loadDocument(t, s)
	for _, tag := range []string{"keys", "services", "checks", "sessions"} {
		responses := schemaSet{}
		for _, op := range operationsOf(doc) {
			if slices.Contains(op.Tags, tag) {
				responses.addResponses(op)
			}
		}
		require.NotEmpty(t, responses, tag)
		for schema, name := range responses {
			assert.Empty(t, slices.Concat(schema.OneOf, schema.AnyOf), "%s is a union", name)
			assert.NotNil(t, schema.Type, "%s has no type", name)
		}
	}
}

// A client that was generated from this version must accept the responses of later versions.
func TestOnlyRequestsForbidNewFields(t *testing.T) {
	t.Parallel()
	s, _ := apitest.StartLocal(t)
	doc := loadDocument(t, s)
	requests, responses := schemaSet{}, schemaSet{}
	for _, op := range operationsOf(doc) {
		requests.addRequest(op)
		responses.addResponses(op)
	}
	for schema, name := range schemasOf(doc) {
		closed := schema.AdditionalProperties.Has != nil && !*schema.AdditionalProperties.Has
		switch {
		case requests[schema] == "": // of a response or an event
			assert.False(t, closed, "%s forbids new fields", name)
			assert.Empty(t, schema.Enum, "%s forbids new values; list them as known values", name)
		case responses[schema] != "":
			assert.False(t, closed, "%s forbids new fields, and a response contains it", name)
		case len(schema.Properties) > 0:
			assert.True(t, closed, "%s needs additionalProperties: false", name)
		}
		for _, field := range schema.Required {
			assert.Contains(t, schema.Properties, field, name)
		}
	}
}

func loadDocument(t *testing.T, s *apitest.Server) *openapi3.T {
	t.Helper()
	doc, err := openapi3.NewLoader().LoadFromData(s.Get("/openapi.json").Want(200).Body)
	require.NoError(t, err)
	return doc
}

// closeSchemas makes a document refuse the fields and the values that it does not list.
func closeSchemas(doc *openapi3.T) {
	for schema := range schemasOf(doc) {
		if len(schema.Properties) > 0 {
			schema.AdditionalProperties.Has = new(false)
		}
		_, known, _ := strings.Cut(schema.Description, "Known values:")
		for _, value := range names(known) {
			schema.Enum = append(schema.Enum, value)
		}
	}
}

func operationsOf(doc *openapi3.T) (all []*openapi3.Operation) {
	for _, item := range doc.Paths.Map() {
		all = slices.AppendSeq(all, maps.Values(item.Operations()))
	}
	return all
}

// schemasOf returns the named schemas and those of all responses.
func schemasOf(doc *openapi3.T) schemaSet {
	all := schemaSet{}
	for name, schema := range doc.Components.Schemas {
		all.add(name, schema)
	}
	for _, op := range operationsOf(doc) {
		all.addResponses(op)
	}
	return all
}

// schemaSet has schemas, each with a name for messages.
type schemaSet map[*openapi3.Schema]string

// add adds a schema and all schemas in it.
func (set schemaSet) add(name string, ref *openapi3.SchemaRef) {
	if ref == nil || set[ref.Value] != "" {
		return
	}
	s := ref.Value
	set[s] = name
	for field, property := range s.Properties {
		set.add(name+"."+field, property)
	}
	for _, part := range slices.Concat(s.OneOf, s.AnyOf, s.AllOf) {
		set.add(name, part)
	}
	set.add(name+"[]", s.Items)
	set.add(name+"[]", s.AdditionalProperties.Schema)
}

func (set schemaSet) addRequest(op *openapi3.Operation) {
	if op.RequestBody == nil {
		return
	}
	for _, content := range op.RequestBody.Value.Content {
		set.add(op.OperationID, content.Schema)
	}
}

func (set schemaSet) addResponses(op *openapi3.Operation) {
	for status, response := range op.Responses.Map() {
		for _, content := range response.Value.Content {
			set.add(op.OperationID+" "+status, content.Schema)
		}
	}
}
