package yamldoc

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"go.yaml.in/yaml/v3"

	"github.com/neogan74/konsul/internal/testkit"
)

func TestAMapHasTheValuesOfTheLibrary(t *testing.T) {
	for _, text := range []string{
		"a: [1, 1.5, true, ~, '1', 2026-03-01, !!binary eA==, {b: []}]\nc:",
		"a: &a {x: 1, y: 1}\nb: {<<: [{x: 3}, *a], y: 2}\nc: {y: ~, <<: *a}",
		"null",
		"a: &a b\n*a : *a\n'<<': 1",
	} {
		var want map[string]any
		require.NoError(t, yaml.Unmarshal([]byte(text), &want))
		got, err := ParseMap([]byte(text))
		require.NoError(t, err)
		require.Equal(t, want, got)
	}
	got, err := ParseMap([]byte("007: a\nnull: b"))
	require.NoError(t, err)
	require.Equal(t, map[string]any{"007": "a", "null": "b"}, got)
}

// Python writes an emoji as a surrogate pair, and PHP escapes each slash.
func TestAMapMayHaveTheEscapesOfJSON(t *testing.T) {
	got, err := ParseMap([]byte(`{"app\/": ["\ud83d\ude00", "1", 1, null], "<<": {}}`))
	require.NoError(t, err)
	require.Equal(t, map[string]any{"app/": []any{"😀", "1", 1, nil}, "<<": map[string]any{}}, got)
}

func TestAMistakeCostsLittleAndHasAShortError(t *testing.T) {
	long := strings.Repeat("secret", 10_000)
	doubling := "a0: &a0 []\n"
	for i := range 25 {
		doubling += fmt.Sprintf("a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	for text, want := range map[string]string{
		strings.Repeat("a: 1\n", 1000):                                `line 2: the name "a" is already defined`,
		"a: &a " + long + "\nb: [" + strings.Repeat("*a,", 100) + "]": "aliases expand",
		doubling:                             "aliases expand",
		"&a {<<: *a}":                        "a cycle",
		"a: &a [*a]":                         "a cycle",
		"a: {<<: 1}":                         "expected a map",
		long:                                 "expected a map",
		"a: !!int " + long:                   "does not fit its tag",
		"a: !env " + long:                    "tags are not supported",
		"? [" + long + "]\n:":                "a name must be text",
		"a: *" + strings.Repeat("a", 10_000): "unknown anchor",
	} {
		var err error
		cost := testkit.Allocated(func() { _, err = ParseMap([]byte(text)) })
		require.ErrorContains(t, err, want)
		require.LessOrEqual(t, len(err.Error()), 200)
		require.NotContains(t, err.Error(), "secret")
		require.Less(t, cost, 32<<20, want)
	}
}

func TestALargeTextIsParsedInBoundedMemory(t *testing.T) {
	testkit.Long(t)
	var err error
	list := []byte("a: [" + strings.Repeat("1,", 4_000_000) + "]")
	require.Less(t, testkit.Allocated(func() { _, err = Parse(list) }), maxMemory*5/4)
	require.ErrorIs(t, err, errMemory)

	// Separators within a value are no elements.
	_, err = Parse([]byte(strings.Repeat("- a\n", 499_998) + "- |\n" + strings.Repeat("  [1,2,3,4,5,6,7]\n", 350_000)))
	require.NoError(t, err)
}
