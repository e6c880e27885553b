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

var below = Options{Prefix: "p/"}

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
		"a: [1.10, 010, no, true, ~, '1', {b: []}]":          {"a": `[1.10,8,"no",true,null,"1",{"b":[]}]`},
		"a: &a {x: 1, y: 1}\nb: {<<: [{x: 3}, *a], y: 2}": {
			"a/x": "1",
			"a/y": "1",
			"b/x": "3",
			"b/y": "2",
		},
		"a: [True, 0x1F, +1, .5, 1_000, !!int '7', !!str 7, 2026-03-01]": {
			"a": `[true,31,1,0.5,1000,7,"7","2026-03-01"]`,
		},
		"kv: {host: a}": {"kv/host": "a"},
		`{"kv":{"p/a":"null","p/b":{"value":"/w==","encoding":"base64"}},"services":{}}`: {"a": "null", "b": "\xff"},
		"kv: {p/edited: 1}": {"edited": "1"},
		`[{"key":"p/","flags":0,"value":""},{"key":"p/a","flags":0,"value":"eA=="}]`: {"": "", "a": "x"},
		"a: !!binary /wA=": {"a": "\xff\x00"},
		"\ufeff\t" + `{"a":{"<<":"\ud83d\ude00\/"},"b":1.10,"c":["null",null,1e999]}`: {
			"a/<<": "😀/",
			"b":    "1.10",
			"c":    `["null",null,1e999]`,
		},
	} {
		keys, err := Read("-", strings.NewReader(text), below)
		require.NoError(t, err, text)
		require.Equal(t, want, texts(keys.Items))
	}
}

func TestErrorsOfDocumentsNameTheLine(t *testing.T) {
	bomb := "a0: &a0 {}\n"
	for i := range 30 {
		bomb += fmt.Sprintf("a%d: &a%[1]d {x: *a%d, y: *a%[2]d}\n", i+1, i)
	}
	for text, want := range map[string]string{
		"":                       "has no keys",
		"a: {}":                  "has no keys",
		"- a":                    "line 1: expected a map",
		"a: 1\n--- !!null\nb: 1": "a second document",
		"%TAG ! x\n---\na: 1":    "%TAG is not supported",
		"a: [&n " + strings.Repeat("x", 1<<20) + strings.Repeat(", *n", 200) + "]": "expands to more than",
		"a: [.inf]":                                "line 1: a list is stored as JSON",
		`{"kv":{"q/a":"1"},"services":{}}`:         `its key "q/a" is not below "p/"`,
		`{"kv":{"p/a":"1"},"services":{"web":{}}}`: `the field "services"`,
		`{"kv":{"p/a":{"value":"1","ttl":"1h"}}}`:  `the field "ttl"`,
		`[{"key":"p/a","flags":7,"value":""}]`:     `the field "flags"`,
		`[{"key":"p/a"}]`:                          "must be text",
		"a: {x: 1}\na: {y: 1}":                     `line 2: the name "a" is already defined in line 1`,
		"{\"a\":1,\n\"a\":2}":                      `line 2: the name "a" is already defined`,
		"a/b: 1\na: {b: 2}":                        `line 2: the key "p/a/b" is defined twice`,
		"a: 1\n---\nb: 1": "line 2: a second document begins; " +
			"to store the whole file as one value, run `konsul kv put",
		"a: 1\nb: c: d":  "line 2",
		"a: !vault x":    "line 1: tags are not",
		"[a]: 1":         "line 1: a name must be text",
		"a: &a {b: *a}":  "cycle",
		"a: &a {<<: *a}": "cycle",
		"a: &a [*a]":     "cycle",
		bomb:             "expands to more than",
		"? " + strings.Repeat("k", client.MaxKeyLen) + "\n: {}": "line 1: the key has more than",
		"a: " + strings.Repeat("v", client.MaxValueLen+1):       "line 1: the value has more than",
	} {
		_, err := Read("-", strings.NewReader(text), below)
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
	keys, err := Read(dir, nil, below)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"a/b.txt": "\xff\n", "mounted": "\xff\n"}, texts(keys.Items))

	link := filepath.Join(dir, "link")
	for target, want := range map[string]string{
		"..":          "leaves",
		t.TempDir():   "leaves",
		".git/config": "hidden",
		".":           "cycle",
		"missing":     "missing",
	} {
		require.NoError(t, os.Symlink(target, link))
		_, err := Read(dir, nil, below)
		require.ErrorContains(t, err, want)
		require.NoError(t, os.Remove(link))
	}
	_, err = Read(t.TempDir(), nil, below)
	require.ErrorContains(t, err, "has no keys")
}

func TestNamesWithoutAValueAreOmitted(t *testing.T) {
	keys, err := Read("-", strings.NewReader("a:\nb: {c: null, d: ''}\ne: {}\nf: []"), below)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"b/d": "", "f": "[]"}, texts(keys.Items))
	require.Equal(t, []string{"p/a", "p/b/c", "p/e"}, keys.Omitted)
}

func TestNumberedLists(t *testing.T) {
	o := Options{Prefix: "p/", NumberedLists: true}
	keys, err := Read("-", strings.NewReader("servers: [{url: a}, [1.10]]\nnone: []"), o)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"servers/0/url": "a", "servers/1/0": "1.10"}, texts(keys.Items))
	require.Equal(t, []string{"p/none"}, keys.Omitted)
	_, err = Read("-", strings.NewReader("a: &a [*a, *a]"), o)
	require.ErrorContains(t, err, "cycle")
}

func TestAllErrorsAreReportedOnce(t *testing.T) {
	_, err := Read("-", strings.NewReader("a: &a !vault x\nb: {c: 1, c: 2}\nd: [.nan]\ne: *a"), below)
	require.Regexp(t, `^.*line 1: tags are not.*\n.*line 2: .*already defined.*\n.*line 3: .*$`, err)

	_, err = Read("-", strings.NewReader(strings.Repeat("a: 1\n", 10*maxProblems)), below)
	require.Equal(t, maxProblems, strings.Count(err.Error(), "already defined"))

	dir := t.TempDir()
	require.NoError(t, os.Symlink("..", filepath.Join(dir, "a")))
	require.NoError(t, os.Symlink("..", filepath.Join(dir, "b")))
	_, err = Read(dir, nil, below)
	require.Regexp(t, `a": the symbolic link leaves.*\n.*b": the symbolic link leaves`, err)
}

func TestLinksOnThePathToTheSourceStayInTheCheckout(t *testing.T) {
	home := t.TempDir()
	for _, name := range []string{"secrets", "checkout/.git", "checkout/base", "checkout/envs", "archive/..data"} {
		require.NoError(t, os.MkdirAll(filepath.Join(home, name), 0o700))
		require.NoError(t, os.WriteFile(filepath.Join(home, name, "app.yaml"), []byte("a: 1"), 0o600))
	}
	for link, target := range map[string]string{
		"checkout/out":       "../secrets",
		"checkout/out.yaml":  "../secrets/app.yaml",
		"checkout/git":       ".git",
		"checkout/chain":     "out",
		"checkout/envs/prod": "../base",
		"archive/out":        "../secrets",
		"archive/app.yaml":   "..data/app.yaml",
		"archive/work":       "../checkout",
	} {
		require.NoError(t, os.Symlink(target, filepath.Join(home, link)))
	}
	t.Chdir(filepath.Join(home, "archive/work"))
	for _, path := range []string{
		"out", "out/", "out/.", "out/app.yaml", "out.yaml", "git/app.yaml", "chain", home + "/checkout/out",
		"../archive/out",
	} {
		_, err := Read(path, nil, below)
		require.ErrorContains(t, err, "the symbolic link", path)
	}
	for _, path := range []string{
		"envs/prod", "envs/prod/app.yaml", "../secrets", "../archive/app.yaml", home + "/archive/work/base",
	} {
		_, err := Read(path, nil, below)
		require.NoError(t, err, path)
	}
}

func TestASecretEncryptedWithAgeIsNoBackup(t *testing.T) {
	const secret = "age-encryption.org/v1\n-> X25519 recipient\n"
	dir := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(dir, "password.age"), []byte(secret), 0o600))
	keys, err := Read(dir, nil, below)
	require.NoError(t, err)
	require.Equal(t, map[string]string{"password.age": secret}, texts(keys.Items))
}
