package ui

import (
	"context"
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/raftstore"
	"github.com/neogan74/konsul/service"
)

// partKeys is the number of keys in a part, so that a page of the change ends within a part.
const partKeys = changeKeys - 5

// beginParts writes three parts, in the folders a/, b/ and c/. Other writes come before each part.
// The key b/0 has an old value. The change stays unfinished. secret may be empty.
func beginParts(s *apitest.Server, l *apitest.Local, secret string) *apitest.LargeChange {
	setKeys(s, secret, "old", "b/0")
	large := l.BeginLargeChange()
	for _, folder := range []string{"a/", "b/", "c/"} {
		setKeys(s, secret, "v", "other/"+folder)
		var keys []string
		for i := range partKeys {
			keys = append(keys, fmt.Sprint(folder, i))
		}
		large.Set("new", keys...)
	}
	return large
}

// allPages returns a page, and those to which its link with a text leads in turn.
func allPages(s *apitest.Server, target, text string, header ...string) (all string) {
	for target != "" {
		page := source(s, target, header...)
		all += page
		target = submatch(`href="([^"]+)">`+text, page)
	}
	return all
}

func TestActivityHasOneItemForAllParts(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	large := beginParts(s, l, "")
	for i := range activityChanges { // the older parts are then beyond the first page
		setKeys(s, "", "v", fmt.Sprint("other/", i))
	}
	large.Set("new", "d/0")
	large.Finish()
	item := fmt.Sprintf(`<li id="change-%d">`, large.Parts[0])

	all := allPages(s, "/ui/activity?all=true", "Older changes")
	require.Equal(t, 1, strings.Count(all, item))
	require.Equal(t, activityChanges+5, strings.Count(all, `<li id="change-`))
	require.Equal(t, strings.Index(all, `<li id="change-`), strings.Index(all, item))
	require.Contains(t, all, fmt.Sprintf("and %d more", 3*partKeys))
	require.NotContains(t, all, "unfinished")

	require.Contains(t, source(s, "/ui/activity"), item)
	filtered := source(s, "/ui/activity?prefix=b/")
	require.Contains(t, filtered, item)
	require.Contains(t, filtered, fmt.Sprintf("and %d more", partKeys-5))
}

func TestThePageOfAnyPartShowsAndUndoesAllParts(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	large := beginParts(s, l, "")
	large.Finish()
	name := large.Parts[0]
	var page string
	for _, index := range large.Parts {
		page = allPages(s, changeURL(index)+"&values=shown", "More keys")
		require.Contains(t, page, fmt.Sprint("Change at index ", name))
		require.Contains(t, page, fmt.Sprintf("All %d keys", 3*partKeys))
		require.Contains(t, page, fmt.Sprintf("konsul kv undo %d<", name))
		require.Equal(t, 3*partKeys, strings.Count(page, "<ins>new</ins>"))
		require.Equal(t, 3*partKeys-1, strings.Count(page, "An undo deletes it."))
		require.Contains(t, page, "<del>old</del>")
		require.NotContains(t, page, "other/")
	}

	setKeys(s, "", "later", "a/0")
	withheld := post(s, undoTarget(page), "")
	require.Equal(t, 409, withheld.Status)
	require.Regexp(t, `(?s)not undone.*Nothing was written.*<bdi>a/0<.*could be changed back: 44`,
		string(withheld.Body))
	require.Equal(t, "new", s.Get("/kv/b/0").String("value"))

	setKeys(s, "", "new", "a/0")
	require.Contains(t, string(post(s, undoTarget(page), "").Want(200).Body), "is undone. Keys changed back: 45.")
	require.Equal(t, "old", s.Get("/kv/b/0").String("value"))
	s.Get("/kv/a/0").Want(404)
	s.Get("/kv/other/b/").Want(200)
}

func TestAMergeCoversAllParts(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	setKeys(s, "", "good\nb\nc", "first", "second")
	large := l.BeginLargeChange()
	large.Set("bad\nb\nc", "first")
	large.Set("bad\nb\nc", "second")
	large.Finish()
	setKeys(s, "", "bad\nb\nlater", "first", "second")

	target := undoTarget(source(s, changeURL(large.Parts[1])))
	review := string(post(s, target, "merge=on").Want(200).Body)
	require.Equal(t, 2, strings.Count(review, "Merge of"))
	form := "merge=on"
	for _, name := range []string{"merge_at", "reviewed"} {
		form += "&" + name + "=" + submatch(`name="`+name+`" value="(\w+)"`, review)
	}
	post(s, target, form).Want(200)
	for _, key := range []string{"first", "second"} {
		require.Equal(t, "good\nb\nlater", s.Get("/kv/"+key).String("value"))
	}
	require.Equal(t, 2, strings.Count(source(s, changeURL(large.Parts[1])), "already reverted"))
}

func TestATokenSeesAndUndoesOnlyItsKeysOfAllParts(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	admin, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	large := beginParts(s, l, admin)
	large.Finish()
	secret, _ := l.Token(t, `{"keys":{"b/":"write"}}`, 0)
	cookie := cookieFor(t, s, secret)

	require.Contains(t, source(s, "/ui/activity", "Cookie", cookie), fmt.Sprintf("and %d more", partKeys-5))
	page := source(s, changeURL(large.Parts[0]), "Cookie", cookie)
	require.Contains(t, page, fmt.Sprintf("The %d keys above", partKeys))
	require.Contains(t, page, "also has other keys")
	require.NotRegexp(t, `key=[ac]%2F|unfinished`, page)
	require.Equal(t, 403, post(s, undoTarget(page), "", "Cookie", cookie).Status)
	result := post(s, undoTarget(page), "partial=on", "Cookie", cookie).Want(200)
	require.Contains(t, string(result.Body), "partly undone")
	require.Equal(t, "old", s.Get("/kv/b/0", "X-Konsul-Token", admin).String("value"))
	s.Get("/kv/a/0", "X-Konsul-Token", admin).Want(200)

	outsider, _ := l.Token(t, `{"keys":{"x/":"read"}}`, 0)
	require.Equal(t, 404, s.Get(changeURL(large.Parts[0]), "Cookie", cookieFor(t, s, outsider)).Status)
}

func TestAnUnfinishedChangeSaysHowToGoOn(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	large := beginParts(s, l, "")
	var page string
	for _, target := range []string{"/ui/activity", "/ui/activity?prefix=a/", changeURL(large.Parts[1])} {
		page = source(s, target)
		require.Regexp(t, `(?s)unfinished.*To complete it, repeat its command`, page)
	}
	require.Contains(t, string(post(s, undoTarget(page), "").Want(200).Body), "The change was unfinished.")
	require.Equal(t, "old", s.Get("/kv/b/0").String("value"))
}

func TestAVersionNamesItsLargeChange(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	large := beginParts(s, l, "")
	name := large.Parts[0]
	for _, target := range []string{"/ui/keys?prefix=b/", "/ui/keys/key?key=b/0"} {
		require.Contains(t, source(s, target), fmt.Sprintf("%d</a>, part of change\u00a0%d", large.Parts[1], name))
	}
	versions := source(s, "/ui/keys/history?key=b/0")
	require.Equal(t, 1, strings.Count(versions, "Part of"))
	require.Contains(t, versions, fmt.Sprintf(`Part of <a href="activity/change?index=%d">`, name))
}

func TestThePageOfAChangeWhoseFirstPartsHaveLeftTheHistory(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	large := beginParts(s, l, "")
	l.DropHistory()
	large.Set("new", "d/0")
	large.Finish()
	page := source(s, submatch(`href="([^"]+)">Undo…`, source(s, "/ui/activity")))
	require.Contains(t, page, "also has other keys")
	post(s, undoTarget(page), "partial=on").Want(200)
	s.Get("/kv/d/0").Want(404)
}

// pausingView ends each search of the log as one that has taken too long for the part at an index.
type pausingView struct {
	service.StateView
	at uint64
}

func (v pausingView) Log(
	ctx context.Context, o history.LogOptions, visit func(history.LogEntry) bool,
) (history.LogResult, error) {
	o.Since = max(o.Since, v.at)
	result, err := v.StateView.Log(ctx, o, visit)
	result.PausedAt = v.at + 1
	return result, err
}

func TestAnUncountedChangeHasAtLeastItsNumberOfKeys(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	large := beginParts(s, l, "")
	large.Finish()
	require.NotContains(t, source(s, changeURL(large.Parts[0])), "at least")

	console := func(s *service.Service) api.Frontend { return New(s).Frontend() }
	slow := apitest.Start(t, apitest.Config{Frontends: []apitest.Frontend{console}}, &apitest.Node{
		Node: l,
		ViewFunc: func(ctx context.Context, o raftstore.ReadOptions) (service.StateView, raftstore.ReadInfo, error) {
			v, info, err := l.View(ctx, o)
			return pausingView{v, large.Parts[0]}, info, err
		},
	}, nil)
	page := source(slow, changeURL(large.Parts[0]))
	require.Contains(t, page, fmt.Sprintf("Keys<dd>at least %d<", 2*partKeys))
	require.Contains(t, page, fmt.Sprintf("All keys, at least %d,", 2*partKeys))
	require.Contains(t, source(slow, "/ui/activity"), fmt.Sprintf("and at least %d more", 2*partKeys-5))
}
