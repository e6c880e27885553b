package main

import (
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/service"
)

// beginParts writes three parts of four keys, in the folders a/, b/ and c/. Other writes come
// before each part. The key b/0 has an old value. The change stays unfinished.
func beginParts(t *testing.T) (*apitest.Local, *apitest.LargeChange) {
	t.Helper()
	l := apitest.NewLocal(t)
	s := apitest.Start(t, apitest.Config{Service: service.Config{ACL: true}}, l, nil)
	writer, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	t.Setenv("KONSUL_TOKEN", writer)
	exits(t, "kv put b/0 old", 0, "")
	large := l.BeginLargeChange()
	for _, folder := range []string{"a/", "b/", "c/"} {
		exits(t, "kv put other/"+folder+" v", 0, "")
		large.Set("new", folder+"0", folder+"1", folder+"2", folder+"3")
	}
	return l, large
}

// listedChanges returns the indexes in the headers of kv log or kv show.
func listedChanges(output string) (names []string) {
	for _, match := range regexp.MustCompile(`(?m)^change (\d+)  `).FindAllStringSubmatch(output, -1) {
		names = append(names, match[1])
	}
	return names
}

func TestTheLogHasOneRowForALargeChange(t *testing.T) {
	_, large := beginParts(t)
	large.Finish()
	name := fmt.Sprint(large.Parts[0])
	for flags, want := range map[string]struct{ rows, keys int }{
		"": {5, 12}, "--all": {5, 12}, "--diff": {5, 12}, "-n 1": {1, 12}, "b/": {2, 4}, "--key b/0": {2, 1},
		fmt.Sprint("--at ", large.Parts[1]): {4, 8},
	} {
		output := exits(t, "kv log "+flags, 0, "")
		names := listedChanges(output)
		require.Len(t, names, want.rows, output)
		require.Equal(t, name, names[0], output)
		require.NotContains(t, names[1:], name, output)
		require.NotContains(t, output, "unfinished")
		row, _, _ := strings.Cut(output, "\n\n")
		var more int
		_, count, _ := strings.Cut(row, "\nand ")
		_, _ = fmt.Sscan(count, &more) // 0 if all keys are listed
		require.Equal(t, want.keys, more+strings.Count(row, "ated "), row)
	}
	exits(t, "kv log --key b/0 --diff", 0,
		fmt.Sprintf("(up to index %d)\nupdated b/0\n  -old\n  +new\n", large.Parts[1]))
	exits(t, "kv log --key b/0 --json", 0, fmt.Sprintf(`"change":%s`, name))
}

func TestPagesOfTheLogDoNotRepeatALargeChange(t *testing.T) {
	_, large := beginParts(t)
	large.Finish()
	all := listedChanges(exits(t, "kv log", 0, ""))

	var paged []string
	for flags, more := "", true; more; {
		output := exits(t, "kv log -n 1 "+strings.ReplaceAll(flags, "'", ""), 0, "")
		paged = append(paged, listedChanges(output)...)
		_, flags, more = strings.Cut(output, "continue with ")
	}
	require.Equal(t, all, paged)

	var page struct {
		Next  uint64
		After string
	}
	require.NoError(t, json.Unmarshal([]byte(exits(t, "kv log -n 1 --json", 0, "")), &page))
	require.Equal(t, large.Parts[2]-1, page.Next)
	require.Equal(t, all[1:], listedChanges(exits(t, "kv log --after "+page.After, 0, "")))
	exits(t, "kv log --after nonsense", 2, "after must be")
}

func TestShowPrintsAllPartsForTheIndexOfAny(t *testing.T) {
	_, large := beginParts(t)
	large.Finish()
	exits(t, "kv put b/0 later", 0, "")
	name := large.Parts[0]
	whole := exits(t, fmt.Sprint("kv show ", name), 0, fmt.Sprintf("to revert this change: konsul kv undo %d\n", name))
	require.Equal(t, []string{fmt.Sprint(name)}, listedChanges(whole))
	require.Equal(t, 12, strings.Count(whole, "  +new\n"))
	require.Regexp(t, `(?s)created a/0.*updated b/0\n  -old\n.*created c/3`, whole)
	require.NotContains(t, whole, "other/")
	for _, index := range large.Parts {
		require.Equal(t, whole, exits(t, fmt.Sprint("kv show ", index), 0, ""))
		named := exits(t, fmt.Sprint("kv show ", index, " b/0 c/1"), 0, "-old\n  +new\ncreated c/1\n")
		require.Equal(t, 2, strings.Count(named, "+new"))
		exits(t, fmt.Sprint("kv show ", index, " other/b/"), 3, "has not changed other/b/")
	}
	lines := slices.Collect(strings.Lines(exits(t, fmt.Sprint("kv show --json ", name), 0, "")))
	require.Len(t, lines, 12)
	require.Regexp(t, fmt.Sprintf(`"index":%d,.*"change":%d,.*"key":"c/3"`, large.Parts[2], name), lines[11])
	require.NotContains(t, exits(t, fmt.Sprint("kv show ", name+1), 0, "created other/b/"), "+new")
}

func TestATokenSeesOnlyItsKeysOfALargeChange(t *testing.T) {
	l, large := beginParts(t)
	large.Finish()
	reader, _ := l.Token(t, `{"keys":{"b/":"read"}}`, 0)
	t.Setenv("KONSUL_TOKEN", reader)
	lines := []string{"kv log --diff -n 1"}
	for _, index := range large.Parts {
		lines = append(lines, fmt.Sprint("kv show ", index))
	}
	for _, line := range lines {
		output := exits(t, line, 0, fmt.Sprint("change ", large.Parts[0], " "))
		require.Equal(t, 4, strings.Count(output, "+new"), output)
		require.NotRegexp(t, `ated [ac]/|more key|unfinished`, output)
	}
	outsider, _ := l.Token(t, `{"keys":{"x/":"read"}}`, 0)
	t.Setenv("KONSUL_TOKEN", outsider)
	exits(t, fmt.Sprint("kv show ", large.Parts[0]), 3, "has not changed any key that you may read")
}

func TestAnUnfinishedChangeSaysHowToGoOn(t *testing.T) {
	_, large := beginParts(t)
	name := large.Parts[0]
	advice := fmt.Sprintf("repeat its command to complete it, or revert it with `konsul kv undo %d`", name)
	for _, line := range []string{"kv log", "kv log a/", "kv log --key a/0", fmt.Sprint("kv show ", large.Parts[1])} {
		require.Equal(t, 1, strings.Count(exits(t, line, 0, "(unfinished)"), advice), line)
		exits(t, line+" --json", 0, `"unfinished":true`)
	}
	exits(t, fmt.Sprint("kv undo --yes ", name), 0, "")
	exits(t, "kv get b/0", 0, "old")
}

func TestShowOfALargeChangeWhoseFirstPartsHaveLeftTheHistory(t *testing.T) {
	l, large := beginParts(t)
	l.DropHistory()
	large.Set("new", "d/0")
	large.Finish()
	output := exits(t, fmt.Sprint("kv show ", large.Parts[3]), 0, "the history has lost the other keys")
	require.Equal(t, 1, strings.Count(output, "+new"))
	_, command, _ := strings.Cut(output, "to revert the keys above: konsul ")
	exits(t, command+" --yes", 0, "")
	exits(t, "kv get d/0", 3, "")
}
