package ui

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
)

// mergeForm writes three versions of a key. It returns a function that sends the form to undo the
// second, with the hidden fields of the previous response.
func mergeForm(t *testing.T, s *apitest.Server, key, before, after, now string) func(fields string) string {
	t.Helper()
	setKeys(s, "", before, key)
	index := setKeys(s, "", after, key)
	setKeys(s, "", now, key)
	page := source(s, changeURL(index))
	require.Contains(t, page, `name="merge"`)
	var response string
	return func(fields string) string {
		for _, name := range []string{"merge_at", "reviewed"} {
			fields += "&" + name + "=" + submatch(`name="`+name+`" value="(\w+)"`, response)
		}
		response = string(post(s, undoTarget(page), fields+"&merge=on").Body)
		return response
	}
}

func TestAMergeStoresOnlyWhatWasReviewed(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	send := mergeForm(t, s, "k", "good\nb\nc", "bad\nb\nc", "bad\nb\nlater")
	require.Regexp(t, `(?s)>bad</del>.*>good</ins>.*Nothing is stored yet`, send(""))
	setKeys(s, "", "bad\nb\nunseen", "k")
	require.Contains(t, send(""), "not undone")
	require.Contains(t, send(""), "unseen")
	require.Contains(t, send(""), "is undone")
	require.Equal(t, "good\nb\nunseen", s.Get("/kv/k").String("value"))
}

func TestAMergeThatDoesNotParseNeedsConsent(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	send := mergeForm(t, s, "k.yaml", "a: 1\nb: 2\n", "b: 2\n", "b: 2\na: 3\n")
	for range 2 {
		require.Regexp(t, `(?s)does not parse as YAML.*name="no_verify"`, send(""))
	}
	require.Contains(t, send("no_verify=on"), "Nothing is stored yet")
	require.Contains(t, send("no_verify=on"), "is undone")
}

func TestAMergeIsNotReviewedInPart(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	send := mergeForm(t, s, "k", strings.Repeat("a\n", diffLines)+"b\nc", "b\nc", "b\nC")
	require.Contains(t, send(""), "too large for this page")
}

func TestThePageOfAChangeOffersOnlyAMergeThatHasAnEffect(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	setKeys(s, "", "good\nb\nc", "k", "other")
	index := setKeys(s, "", "bad\nb\nc", "k", "other")
	for now, want := range map[string]string{
		"worse\nb\nc":    "cannot be merged: the edits overlap near line 1",
		"good\nb\nlater": "already reverted",
	} {
		setKeys(s, "", now, "k")
		page := source(s, changeURL(index))
		require.Contains(t, page, want)
		require.NotContains(t, page, `name="merge"`)
	}
	setKeys(s, "", "bad\nb\nlater", "k")
	require.Regexp(t, `(?s)edited again</h3>.*name="merge".*add <code>--merge`, source(s, changeURL(index)))
}
