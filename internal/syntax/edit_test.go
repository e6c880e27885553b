package syntax

import (
	"context"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func edit(key, before, after string) Edit { return Edit{key, []byte(before), []byte(after)} }

func TestTheOldValueTellsTheLanguage(t *testing.T) {
	const broken = "a: b: ["
	for want, keys := range map[Language]map[string][]string{
		JSON: {
			"config": {"{}", "[]", "\ufeff {\"a\": 1}\r\n"},
			"a.json": {"", "a: 1\nb: 2"},
		},
		YAML: {
			"config": {
				"a: 1\nb: 2", "server:\n  port: 80", "my app:\n- a", "- a\n- b", "- a: 1", "run: |\n  ls\n",
				"\ufeff# x\r\na: 1\r\nb: ${B:2}\r\n", "a: 1\n---\nb: 2\n---\n", "{a: 1, b: 2}", "[a, b]",
				"a: '{{ quoted }}'\n'b c': 2", "a: 1\nb: 2\na: 3",
			},
			"config/shop/data": {"server.port: 80"},
			"shop.v2":          {"a: 1\nb: 2"},
			"a.yml":            {"", "{}", "text"},
		},
		"": {
			"config": {
				"", "on", "5", `"text"`, "null", "2027-01-09", "http://a:80/", "# a: b", "---", "\xff\x00: -",
				"Error: x", "Error: x\n", `Error: {"a": 1}`, "- one", "[section]", "[[table]]", "[a]\nb = 1", "{name}",
				"a=1\nb=2", "a=Error: x\nb=Error: y", "a = \"b: c\"\nd = \"e: f\"", "a {\n  b = \"c: d\"\n}",
				"#!/bin/sh\necho a: b\necho c: d", "[ -f a ]", "{{ .A }}", "a: {{ .A }}\nb: 2",
				"{{ if .A }}\na: 1\n{{ end }}", "a: 1\nb: 2\n---\nThe text.", "a: 1\nb: [",
			},
			"config/shop/data": {"a=1\nb=2", "text"},
			"a.properties":     {"a: 1\nb: 2"},
			"a.json.TPL":       {`{"a": "{{ .A }}"}`},
		},
	} {
		for key, values := range keys {
			for _, old := range values {
				var got Language
				e := edit(key, old, broken)
				if problem := e.Check(t.Context()); problem != nil {
					got = problem.Language
				}
				assert.Equal(t, want, got, "%s: %q", key, old)
				assert.True(t, want != YAML || e.ParsesYAML(), "%s: %q", key, old)
			}
		}
	}
}

func TestADocumentMustNotBecomeAScalar(t *testing.T) {
	const mapping = "a: 1\nb: 2\n"
	for _, c := range []struct {
		edit Edit
		line int // 0 = no problem
	}{
		{edit("k", mapping, "# x\na:1\nb:2\n"), 2},
		{edit("k", mapping, "a: 1\n---\nb=2\n"), 3},
		{edit("k", mapping, "5"), 1},
		{edit("k", "[1]", `"1"`), 1},
		{edit("k.yaml", "a: 1", "a:1"), 1},
		{edit("k", mapping, "a: 1"), 0},
		{edit("k", mapping, "# a: 1\n---\n"), 0},
		{edit("k", mapping, `["\ud83d\ude00"]`), 0},
		{edit("k.yaml", "text", "other"), 0},
		{edit("k.json", "1", "2"), 0},
	} {
		var want *Problem
		if c.line > 0 {
			want = &Problem{c.edit.candidate(), c.line, noDocument}
		}
		assert.Equal(t, want, c.edit.Check(t.Context()), "%q", c.edit)
	}
}

func TestTheOldValueIsParsedWithinTheBounds(t *testing.T) {
	many := func(s string) string { return strings.Repeat(s, 100_000) }
	for _, old := range []string{many("["), many("- "), "%TAG ! " + many("a") + "\n---\n- !a b\n- !a c"} {
		require.Nil(t, edit("k", old, "[").Check(t.Context()))
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	require.Contains(t, edit("k", "a: 1\nb: 2", "[").Check(ended).String(), "could not be checked")
}
