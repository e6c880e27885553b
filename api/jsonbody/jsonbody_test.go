package jsonbody

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client/wire"
)

func TestUnmarshalIsStrict(t *testing.T) {
	var v struct {
		CAS  *uint64           `json:"cas"`
		TTL  wire.Duration     `json:"ttl"`
		Tags []string          `json:"tags"`
		Meta map[string]string `json:"meta"`
	}
	require.NoError(t, Unmarshal([]byte(`{"cas":0,"tags":["a","b"]}`), 2, &v))
	require.NotNil(t, v.CAS)
	for body, want := range map[string]string{
		``:                                  "malformed JSON",
		`null`:                              "the document is null",
		`{"cas":null}`:                      `"cas" is null`,
		`{"tags":[null]}`:                   `"tags.0" is null`,
		`{"CAS":1}`:                         `unknown field "CAS"`,
		`{"cas":1,"cas":2}`:                 "duplicate",
		`{"cas":"1"}`:                       `"cas" has the wrong type`,
		`{"cas":-1}`:                        `"cas"`,
		`{"ttl":"-1s"}`:                     `"ttl": must be a duration`,
		`{"tags":["\ud800"]}`:               "surrogate",
		"{\"tags\":[\"\xff\"]}":             "UTF-8",
		`{} {}`:                             "malformed JSON",
		`{"tags":["a","b","c"]}`:            `elements in "tags" too large`,
		`{"tags":[[],[],[]]}`:               `elements in "tags" too large`,
		`{"meta":{"a":"","b":"","c":""}}`:   `elements in "meta" too large`,
		`{"x":` + strings.Repeat("[", 1000): "levels deep",
	} {
		require.ErrorContains(t, Unmarshal([]byte(body), 2, &v), want, body)
	}
}

// The names in a nested object would take many times the memory of the document.
func TestFieldsRefusesANestedValueBeforeItReadsIt(t *testing.T) {
	for _, doc := range []string{`{"value":{"a":1,"a"`, `{"value":[{"a":1,"a"`} {
		require.ErrorContains(t, Fields([]byte(doc), nil), "must not be an object or an array")
	}
}
