package kvsource

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
)

// directoryWith returns a directory whose files contain their names.
func directoryWith(t *testing.T, names ...string) string {
	t.Helper()
	dir := t.TempDir()
	for _, name := range names {
		path := filepath.Join(dir, name)
		require.NoError(t, os.MkdirAll(filepath.Dir(path), 0o700))
		require.NoError(t, os.WriteFile(path, []byte(name), 0o600))
	}
	return dir
}

func storedKeys(names ...string) map[string]client.Entry {
	stored := map[string]client.Entry{}
	for _, name := range names {
		stored["p/"+name] = client.Entry{Value: []byte("stored")}
	}
	return stored
}

func TestHiddenFilesAndLeftoversAreNamedAndKeepTheirKeys(t *testing.T) {
	named := []string{
		".env", "d/.env", "a~", "#a#", "~$a.docx", "a.swp", "Thumbs.db", "Desktop.ini", "a:Zone.Identifier", "Icon\r",
	}
	others := []string{"__MACOSX/a", ".git/config", ".gitignore", "d/.DS_Store", "..data/a"}
	ordinary := []string{"#a", "Icon", "a", "d/a~b", "thumbs.dbx"}
	keys, err := Read(directoryWith(t, slices.Concat(named, others, ordinary)...), nil, below)
	require.NoError(t, err)
	require.Equal(t, ordinary, slices.Sorted(maps.Keys(texts(keys.Items))))
	require.ElementsMatch(t, slices.Collect(maps.Keys(storedKeys(append(named, "__MACOSX/")...))), keys.Ignored)

	require.False(t, keys.Replace(storedKeys(slices.Concat(named, others)...)).Removes)
	for _, withoutFile := range []string{".envrc", "b~", "e/.env", "d/b"} {
		require.True(t, keys.Replace(storedKeys(withoutFile)).Removes, withoutFile)
	}

	_, err = Read(directoryWith(t, ".env"), nil, below)
	require.ErrorContains(t, err, `such as "p/.env"`)
}

func TestExcludeMatchesAsInGitignore(t *testing.T) {
	names := []string{"a.md", "d/a.md", "d/e/b", "e", "f/d/b", "caf\u00e9"}
	dir := directoryWith(t, append(names, "other")...)
	document := "other: 1\n" + strings.Join(names, ": 1\n") + ": 1"
	for pattern, want := range map[string][]string{
		"*.md":       {"a.md", "d/a.md"},
		"/a.md":      {"a.md"},
		"./a.md":     {"a.md"},
		"d":          {"d/a.md", "d/e/b", "f/d/b"},
		"/d/":        {"d/a.md", "d/e/b"},
		"e":          {"d/e/b", "e"},
		"e/":         {"d/e/b"},
		"e/**":       {},
		"d/b":        {},
		"**/d/b":     {"f/d/b"},
		"d/**/b":     {"d/e/b"},
		"*/*.md":     {"d/a.md"},
		"/[!de]":     {"f/d/b"},
		"cafe\u0301": {"caf\u00e9"},
	} {
		for _, source := range []string{dir, "-"} {
			keys, err := Read(source, strings.NewReader(document), Options{Prefix: "p/", Exclude: []string{pattern}})
			require.NoError(t, err, pattern)
			items := texts(keys.Replace(storedKeys(names...)).Items)
			require.Len(t, items, len(names)+1, pattern)
			maps.DeleteFunc(items, func(_, value string) bool { return value != "stored" })
			require.ElementsMatch(t, want, slices.Collect(maps.Keys(items)), pattern)
			require.Equal(t, len(want) > 0, len(keys.Excluded) > 0, pattern)
		}
	}
	for _, pattern := range []string{"", "/", ".", "[a", "*[", `a\`, "a//b", "../a", "!a", "p/a", "a\r", "a ", "'a'",
		"a,b"} {
		_, err := Read(dir, nil, Options{Prefix: "p/", Exclude: []string{pattern}})
		require.ErrorContains(t, err, "--exclude", pattern)
	}
	keys, err := Read(directoryWith(t, "a,b", "c", "d"), nil, Options{Prefix: "/", Exclude: []string{`a\,b`, "/c"}})
	require.NoError(t, err)
	require.Equal(t, []string{"/a,b", "/c"}, keys.Excluded)
}

// A search that tried every position of each ** would not end.
func TestAPatternMayHaveManyWildcardsForFolders(t *testing.T) {
	p, err := parsePattern(strings.Repeat("**/a/", 30)+"b", "p/")
	require.NoError(t, err)
	parts := slices.Repeat([]string{"a"}, 100)
	require.False(t, p.matches(parts))
	require.True(t, p.matches(append(parts, "b")))
	require.False(t, p.matches(append(parts, "c", "b")))
}

func TestAnExcludedFileIsNotOpened(t *testing.T) {
	dir := directoryWith(t, "a")
	require.NoError(t, os.Symlink("missing", filepath.Join(dir, "link")))
	keys, err := Read(dir, nil, Options{Prefix: "p/", Exclude: []string{"link"}})
	require.NoError(t, err)
	require.Equal(t, []string{"p/link"}, keys.Excluded)
}

func FuzzPatterns(f *testing.F) {
	for _, text := range []string{"*.md", "/d/", "**/d/b", "[!a]", "d/**"} {
		f.Add(text, "d/a.md")
	}
	f.Fuzz(func(t *testing.T, text, name string) {
		p, err := parsePattern(text, "p/")
		if err != nil {
			return
		}
		// A directory is not entered if it matches, so all keys below it must be safe from --prune.
		k := Keys{patterns: []pattern{p}}
		require.True(t, !k.excludes(name) || k.excludes(name+"/"))
		require.True(t, !k.excludes(name+"/") || k.excludes(name+"/file"))
	})
}
