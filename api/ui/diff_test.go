package ui

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

func settings(n int) string {
	var text strings.Builder
	for i := range n {
		fmt.Fprintf(&text, "setting.%d=old\n", i+1)
	}
	return text.String()
}

func firstDiff(page string) string { return submatch(`<div class="diff"[^>]*>(.*?)</div>`, page) }

func pagesWithDiff(index uint64) []string {
	return []string{changeURL(index) + "&values=shown", "/ui/keys/history?key=k"}
}

func TestADifferenceHasEachChangedLineAndNoOther(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	setKeys(s, "", settings(600), "k")
	edit := strings.NewReplacer(".10=old\n", ".10=old\nadded\n", ".300=old", ".300=new", "setting.590=old\n", "")
	index := setKeys(s, "", edit.Replace(settings(600)), "k")
	for _, target := range pagesWithDiff(index) {
		shown := firstDiff(source(s, target))
		require.Equal(t, []string{
			`<ins data-new="11">added`,
			`<del data-old="300">setting.300=old`,
			`<ins data-new="301">setting.300=new`,
			`<del data-old="590">setting.590=old`,
		}, regexp.MustCompile(`<(ins|del)[^<]*`).FindAllString(shown, -1))
		require.Contains(t, shown, "@@ -297,7 +298,7 @@")
	}
}

func TestALargeDifferenceSaysSoFirstAndLinksToAllLines(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	setKeys(s, "", "first", "k")
	const n = diffLines + 100
	index := setKeys(s, "", settings(n), "k")
	for _, target := range pagesWithDiff(index) {
		next := submatch(`^<span class="note">The difference is too large[^<]*<a href="([^"]+)"`,
			firstDiff(source(s, target)))
		all := ""
		for next != "" {
			page := source(s, next)
			require.LessOrEqual(t, strings.Count(page, "<ins"), diffLines)
			all += page
			next = submatch(`href="([^"]+)">Next page`, page)
		}
		require.Equal(t, 1, strings.Count(all, "<del"))
		require.Equal(t, n, strings.Count(all, "<ins"))
	}
	require.Contains(t, diff(nil, []byte(settings(n)))[0].Text, "too large")
	lines, _ := diffPart(nil, []byte(strings.Repeat("x", 512<<10)), 0, changeKeys)
	require.Len(t, lines, 1)
	require.Contains(t, lines[0].Text, "too large")
}

func TestChangesThatAreHardToSee(t *testing.T) {
	long := strings.Repeat("x", 100_000)
	require.Contains(t, diff([]byte(long+"ä"+long), []byte(long+"ö"+long)), line{
		Kind:   "ins",
		Text:   long,
		Marked: "ö",
		Rest:   long,
	})
	require.Contains(t, diff([]byte("a"), []byte("a ")), line{Kind: "ins", Text: "a", Marked: " "})
	require.Equal(t, "\t\"ä␍"+`\x1b\xe4\u202e`, visible("\t\"ä\r\x1b\xe4\u202e"))

	before := make([]byte, 512<<10)
	after := slices.Clone(before)
	after[100_000] = 0xff
	require.Contains(t, diff(before, after), line{
		Kind: "ins",
		New:  6251,
		Text: "ff" + strings.Repeat(" 00", hexWidth-1),
	})
}

func TestTheOldestVersionOfAPageIsNotShownAsAdded(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	for i := range 12 {
		setKeys(s, "", fmt.Sprint("same\n", i), "k")
	}
	page := source(s, "/ui/keys/history?key=k")
	require.Contains(t, page, "Next page")
	require.NotContains(t, page, "same</ins>")

	l.DropHistory()
	page = source(s, "/ui/keys/history?key=k")
	require.Contains(t, page, "the previous version has left the history")
	require.NotContains(t, page, "<ins")
}
