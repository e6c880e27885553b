package yamldoc

import (
	"encoding/json"
	"maps"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"
)

// ParseMap accepts no YAML in which the library finds a syntax error, and loses no name.
func FuzzParseMap(f *testing.F) {
	for _, text := range []string{
		"a: &a {x: [1, ~]}\nb: {<<: [*a], y: !!binary eA==}", "---\n---\na: 1\n---\n", "a: &a [*a]", "a: 1\na: 2",
	} {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, text []byte) {
		tree, err := ParseMap(text)
		if err != nil {
			require.Less(t, len(err.Error()), 2500, "an error quotes only a bounded part of the text")
			return
		}
		var object map[string]json.RawMessage
		if json.Unmarshal(text, &object) == nil { // the library refuses some JSON
			require.Equal(t, slices.Sorted(maps.Keys(object)), slices.Sorted(maps.Keys(tree)))
			return
		}
		var first yaml.Node
		require.NoError(t, yaml.Unmarshal(text, &first))
		if len(first.Content) == 0 {
			require.Empty(t, tree)
			return
		}
		for pair := range slices.Chunk(first.Content[0].Content, 2) {
			if pair[0].ShortTag() != "!!merge" && pair[0].Alias == nil {
				require.Contains(t, slices.Collect(maps.Keys(tree)), pair[0].Value)
			}
		}
	})
}
