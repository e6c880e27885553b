package syntax

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestValidValuesPass(t *testing.T) {
	for key, values := range map[string][]string{
		"json":       {"{"},
		"a.json/b":   {"{"},
		"a.yaml.tpl": {"{"},
		"a.json":     {"1e999", "\ufeff{}\r\n", `{"a":1,"a":2}`},
		"a.yml": {
			"", "# nothing", "\ufeffa: 1\r\n", "a: 1\n---\na: 2\n---\n", "a: !Ref b\nc: !!python/name:d ''",
			"a: &a {b: 1}\nc:\n  <<: *a\n  <<: *a\n  b: 2", "&a [*a]", "1: a\n'1': b", `["\ud83d\ude00"]`,
			"%YAML 1.2\n%TAG !u! tag:example.com,2011:\n--- !u!29 &1\na: 1", `a: "\/\\/"`,
		},
	} {
		for _, value := range values {
			assert.Nil(t, Of(key).Check(t.Context(), []byte(value)), "%s: %q", key, value)
		}
	}
}

func TestAProblemHasTheLineOfTheMistake(t *testing.T) {
	for key, lines := range map[string]map[string]int{
		"a.JSON": {"": 1, "{\n,": 2, "{\n\"a\n}": 2, "{}\n{}": 2, "[\n1\n": 2, "// a\n1": 1},
		"a.yaml": {
			"a: b: c\nd: 1":               1,
			"a: 'b\nc: 1\nd:":             1,
			"a:\n\tb: 1\nc: 1":            2,
			"a: 1\nb: *c\nd:":             2,
			"a: 1\nb: \xff\nc:":           2,
			"a: 1\nb: [1, 2\n":            2,
			"a:\n  b: 1\n  b: 2":          3,
			"a: 1\r\n---\r\nb: ]\r\nc: 1": 3,
			"a: [\n 'b',\n 'c'\n 'd',\n]": 3,
			"z: 1\na:\n  b: 1\n  c:\n    d: 1\n    e: []\n   f: 1\n\ng: 1\n": 7,
		},
	} {
		for value, line := range lines {
			problem := Of(key).Check(t.Context(), []byte(value))
			require.NotNil(t, problem, value)
			assert.Equal(t, line, problem.Line, "%q %s", value, problem)
		}
	}
}

func TestHostileValues(t *testing.T) {
	bomb := []byte("a0: &a0 x\n")
	for i := range 100 {
		bomb = fmt.Appendf(bomb, "a%d: &a%[1]d [*a%d, *a%[2]d]\n", i+1, i)
	}
	require.Nil(t, YAML.Check(t.Context(), bomb))

	many := func(s string) string { return strings.Repeat(s, 100_000) }
	require.Contains(t, JSON.Check(t.Context(), []byte(many("["))).String(), "depth")
	for value, want := range map[string]string{
		many("["):                              "depth",
		many("- "):                             "depth",
		"*" + many("a"):                        "unknown anchor",
		"\r%TAG ! " + many("a") + "\n--- !a b": "%TAG",
	} {
		text := YAML.Check(t.Context(), []byte(value)).String()
		require.Contains(t, text, want)
		require.Less(t, len(text), 300)
	}

	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.Contains(t, YAML.Check(ended, bomb).String(), "could not be checked")
}
