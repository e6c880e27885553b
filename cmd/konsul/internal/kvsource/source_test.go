package kvsource

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

func texts(items map[string][]byte) map[string]string {
	all := map[string]string{}
	for key, value := range items {
		all[strings.TrimPrefix(key, "p/")] = string(value)
	}
	return all
}

func TestDocumentsKeepTheirText(t *testing.T) {
	for text, want := range map[string]map[string]string{
		"a: 1.10\nb: 010\nno: no\nd: 2026-03-01\n1.0: 123456789012345678901234567890": {
			"a": "1.10", "b": "010", "no": "no", "d": "2026-03-01", "1.0": "123456789012345678901234567890"},
		"---\na: {b: {c: ''}, none: {}}\na/d: |\n  x\n---\n": {"a/b/c": "", "a/d": "x\n"},
		"a: [1.10, 010, no, true, ~, '1', {b: []}]":          {"a": `[1.10,"010","no",true,null,"1",{"b":[]}]`},
		"a: &a {x: 1, y: 1}\nb: {<<: [{x: 3}, *a], y: 2}":    {"a/x": "1", "a/y": "1", "b/x": "3", "b/y": "2"},
		"a: !!binary /wA=": {"a": "\xff\x00"},
		"\ufeff\t" + `{"a":{"<<":"\ud83d\ude00\/"},"b":1.10,"c":["null",null,1e999]}`: {"a/<<": "😀/", "b": "1.10", "c": `["null",null,1e999]`},
	} {
		items, err := Read("-", "p/", strings.NewReader(text))
		require.NoError(t, err, text)
		require.Equal(t, want, texts(items))
	}
}

func TestErrorsOfDocumentsNameTheLine(t *testing.T) {
	bomb := "a0: &a0 {}\n"
	for i := range 30 {
		bomb += fmt.Sprintf("a%d: &a%[1]d {x: *a%d, y: *a%[2]d}\n", i+1, i)
	}
	for text, want := range map[string]string{
		"":                     "has no keys",
		"a: {}":                "has no keys",
		"- a":                  "line 1: expected a map",
		"a: 1\nb:":             `standard input: line 2: "p/b" has no value`,
		"{\n\"a\":null}":       `line 2: "p/a" has no value`,
		"a: {x: 1}\na: {y: 1}": `line 2: the name "a" is defined twice`,
		"{\"a\":1,\n\"a\":2}":  "line 2: duplicate",
		"a/b: 1\na: {b: 2}":    `line 2: the key "p/a/b" is defined twice`,
		"a: 1\n---\nb: 1":      "line 2: a second document",
		"a: 1\nb: c: d":        "line 2",
		"a: !vault x":          "line 1: the tag",
		"[a]: 1":               "line 1: a name must be text",
		"a: &a {b: *a}":        "cycle",
		"a: &a {<<: *a}":       "cycle",
		"a: &a [*a]":           "cycle",
		bomb:                   "expands to more than",
		"? " + strings.Repeat("k", client.MaxKeyLen) + "\n: {}": "line 1: the key has more than",
		"a: " + strings.Repeat("v", client.MaxValueLen+1):       "line 1: the value has more than",
	} {
		_, err := Read("-", "p/", strings.NewReader(text))
		require.ErrorContains(t, err, want)
	}
	for _, text := range []string{"{\n\"a\":1,}", "{\n\"a\":", "{\n\"a\":[1}", "{}\n{}"} {
		_, err := parse("a.json", []byte(text))
		require.ErrorContains(t, err, "line 2", text)
	}
}

func TestDirectories(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"a/b.txt", ".git/config", "a/.hidden", "..2026/mounted"} {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte("\xff\n"), 0o600))
	}
	require.NoError(t, os.Symlink("..2026", filepath.Join(dir, "..data")))
	require.NoError(t, os.Symlink("..data/mounted", filepath.Join(dir, "mounted")))
	items, err := Read(dir, "p/", nil)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a/b.txt": "\xff\n", "mounted": "\xff\n"}, texts(items))

	link := filepath.Join(dir, "link")
	for target, want := range map[string]string{"..": "leaves", t.TempDir(): "leaves", ".git/config": "hidden", ".": "cycle", "missing": "missing"} {
		require.NoError(t, os.Symlink(target, link))
		_, err := Read(dir, "p/", nil)
		require.ErrorContains(t, err, want)
		require.NoError(t, os.Remove(link))
	}
	_, err = Read(t.TempDir(), "p/", nil)
	require.ErrorContains(t, err, "has no keys")
}
