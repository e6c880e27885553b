package ui

import (
	"fmt"
	"html"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/audit"
	"github.com/neogan74/konsul/service/kv"
)

// setKeys gives keys one value in a transaction, and returns its index. secret may be empty.
func setKeys(s *apitest.Server, secret, value string, keys ...string) uint64 {
	var ops []string
	for _, key := range keys {
		ops = append(ops, fmt.Sprintf(`{"op":"set","key":%q,"value":%q}`, key, value))
	}
	return s.Post("/txn", `{"then":[`+strings.Join(ops, ",")+`]}`, "X-Konsul-Token", secret).Want(200).Index()
}

// source returns the HTML of a page, with its entities decoded.
func source(s *apitest.Server, target string, header ...string) string {
	return html.UnescapeString(string(s.Get(follow(target), header...).Want(200).Body))
}

// submatch returns the first group of the first match of a pattern; "" if there is none.
func submatch(pattern, text string) string {
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		return ""
	}
	return match[1]
}

func changeURL(index uint64) string { return fmt.Sprint("/ui/activity/change?index=", index) }

// undoTarget returns the target for post of the form that undoes a change; "" if there is none.
func undoTarget(page string) string {
	if action := submatch(`action="(activity/undo[^"]+)"`, page); action != "" {
		return "/" + action
	}
	return ""
}

func TestValuesAreSentOnlyOnRequest(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	setKeys(s, "", "old-secret", "k")
	index := setKeys(s, "", "new-secret", "k")
	require.NotContains(t, source(s, "/ui/activity"), "-secret")
	require.NotContains(t, source(s, changeURL(index)), "-secret")
	require.Contains(t, source(s, changeURL(index)+"&values=shown"), "<del>old-secret</del><ins>new-secret</ins>")
}

func TestPagesOfActivityHaveEachChangeOnceAndWhole(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	const changes = activityChanges + 1
	for range changes {
		setKeys(s, "", "v", "app/a", "app/b", "app/c", "other")
	}
	var all string
	for next := "/ui/activity?prefix=app/&all=true"; next != ""; {
		page := source(s, next)
		all += page
		next = submatch(`href="([^"]+)">Older changes`, page)
	}
	require.Equal(t, changes, strings.Count(all, `id="change-`))
	require.Equal(t, 3*changes, strings.Count(all, `class="changed"`))
}

func TestALargeChangeIsOneItemAndIsUndoneAsAWhole(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	keys := []string{"app/z"} // outside of the prefix that the keys on the first page share
	for i := range 2 * changeKeys {
		keys = append(keys, fmt.Sprint("app/many/", i))
	}
	setKeys(s, "", "v", keys...)
	index := s.Delete("/kv?prefix=app/").Want(200).Index()
	activity := source(s, "/ui/activity")
	require.Equal(t, kv.KeysPerChange, strings.Count(activity, ">deleted<"))
	require.Contains(t, activity, "and 36 more")

	listed := 0
	for next := changeURL(index); next != ""; {
		page := source(s, next)
		listed += strings.Count(page, ">deleted<")
		next = submatch(`href="([^"]+)">More keys`, page)
	}
	require.Equal(t, len(keys), listed)
	page := source(s, changeURL(index))
	require.Contains(t, page, "All 41 keys")
	require.Contains(t, string(post(s, undoTarget(page), "").Want(200).Body), "changed back: 41")
	s.Get("/kv/app/z").Want(200)
}

func TestUndoKeepsLaterChangesAndCanBeRepeated(t *testing.T) {
	file := filepath.Join(t.TempDir(), "audit")
	log := audit.Open(audit.Config{Path: file, Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry()})
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true, Audit: log}})
	secret, id := l.Token(t, `{"keys":{"app/":"write"}}`, 0)
	cookie := cookieFor(t, s, secret)
	setKeys(s, secret, "good", "app/a", "app/b", "app/other")
	index := setKeys(s, secret, "bad", "app/a", "app/b", "app/new")
	page := source(s, changeURL(index), "Cookie", cookie)
	require.Contains(t, page, fmt.Sprint("konsul kv undo ", index))
	setKeys(s, secret, "later", "app/b", "app/other")
	require.Contains(t, source(s, changeURL(index), "Cookie", cookie), "It has changed since")

	require.Equal(t, 403, s.Do(http.MethodPost, "/ui"+undoTarget(page), "", "Cookie", cookie).Status)
	withheld := post(s, undoTarget(page), "", "Cookie", cookie)
	require.Equal(t, 409, withheld.Status)
	require.Regexp(t, `(?s)not undone.*Nothing was written.*<bdi>app/b<.*could be changed back: 2`,
		string(withheld.Body))
	for range 2 {
		result := string(post(s, undoTarget(page), "partial=on", "Cookie", cookie).Want(200).Body)
		require.Regexp(t, `(?s)only partly undone.*changed back: 2.*changed since: 1.*<bdi>app/b<`, result)
	}
	for key, want := range map[string]string{"app/a": "good", "app/b": "later", "app/other": "later"} {
		require.Equal(t, want, s.Get("/kv/"+key, "X-Konsul-Token", secret).String("value"), key)
	}
	s.Get("/kv/app/new", "X-Konsul-Token", secret).Want(404)
	require.Len(t, s.Get("/changes?key=app/a", "X-Konsul-Token", secret).Object()["changes"], 3)
	require.Contains(t, source(s, changeURL(index), "Cookie", cookie), "An undo would change nothing")

	s.HTTP.Close()
	log.Close()
	lines, err := os.ReadFile(file)
	require.NoError(t, err)
	require.Regexp(t, `"token":"`+id+`".*"route":"/ui/activity/undo","what":\["app/a".*"status":200`, string(lines))
}

func TestUndoNamesItsKeysAndALaterWriter(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	index := setKeys(s, "", "v", "app/a", "app/b")
	s.Put("/kv/app/a", "v", "X-Konsul-Author", "bob").Want(200)
	page := source(s, changeURL(index))
	require.Contains(t, page, "with the same value, last by bob (unverified)")
	require.Contains(t, string(post(s, undoTarget(page), "").Want(200).Body), "app/a, app/b")
}

func TestUndoOfABinaryKey(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	s.Put("/kv/%ff%00", "good").Want(200)
	page := source(s, changeURL(s.Put("/kv/%ff%00", "bad").Want(200).Index()))
	post(s, undoTarget(page), "").Want(200)
	require.Equal(t, "good", s.Get("/kv/%ff%00").String("value"))
}

func TestActivityShowsAndOffersOnlyWhatTheTokenAllows(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	admin, policy := l.Token(t, `{"keys":{"":"write"},"acl":"write"}`, 0)
	token := fmt.Sprintf(`{"name":"deploy","policies":[%q]}`, policy)
	deploy := s.Post("/acl/tokens", token, "X-Konsul-Token", admin).Want(201).String("secret")
	index := setKeys(s, deploy, "v", "app/a", "private")
	s.Delete("/kv/private", "X-Konsul-Token", deploy).Want(200)
	secret, _ := l.Token(t, `{"keys":{"app/":"read","own/":"write"}}`, 0)
	reader := cookieFor(t, s, secret)
	for _, target := range []string{
		"/ui/activity", changeURL(index), "/ui/keys/key?key=app/a", "/ui/keys/history?key=app/a",
	} {
		page := source(s, target, "Cookie", reader)
		require.Contains(t, page, ">deploy<", target)
		require.NotRegexp(t, "private|Undo", page, target)
	}
	require.Equal(t, 2,
		strings.Count(source(s, "/ui/keys/history?key=private", "Cookie", cookieFor(t, s, admin)), ">deploy<"))
	require.Equal(t, 404, s.Get(changeURL(index+1), "Cookie", reader).Status)
	require.Equal(t, 403, post(s, fmt.Sprint("/activity/undo?index=", index), "", "Cookie", reader).Status)
}

func TestWithoutTokensTheConsoleIsAnAuthor(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	setKeys(s, "", "old", "k")
	index := s.Put("/kv/k", "new").Want(200).Index()
	post(s, fmt.Sprint("/activity/undo?index=", index), "")
	require.Equal(t, "console (unverified)", s.Get("/kv/k").Want(200).String("author"))
}

func TestAnExpiryAndAChangeBeforeTheHistoryHaveNoUndo(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	setKeys(s, "", "v", "old")
	index := s.Put("/kv/k?ttl=1m", "v").Want(200).Index()
	l.DropHistory()
	l.Advance(time.Hour)
	page := source(s, "/ui/activity?all=true")
	require.Regexp(t, "(?s)by the expiry of a TTL.*by a client without a token.*Before the history", page)
	require.NotContains(t, page, "Undo")
	require.Equal(t, 410, s.Get(changeURL(index)).Status)
	require.Equal(t, 410, post(s, fmt.Sprint("/activity/undo?index=", index), "").Status)
	require.Equal(t, 400, post(s, "/activity/undo", "").Status)
}

func TestActivityHasEventsBetweenTheChanges(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	setKeys(s, "", "v", "older")
	s.Post("/admin/compact", `{"drop_history":true,"prefix":"<b>"}`, "X-Konsul-Author", "bob").Want(200)
	setKeys(s, "", "v", "newer")
	page := string(s.Get("/ui/activity").Body)
	require.Regexp(t, `(?s)key=newer.*bob.*dropped the history of the prefix &#34;&lt;b&gt;.*key=older`, page)
}

func TestTheRefreshOfAnIdlePageHasNoContent(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	l.Wall = func() time.Time { return time.Now().Add(-time.Hour) }
	setKeys(s, "", "v", "app/a")
	const target = "/ui/activity?prefix=app/"
	refresh := target + "&shown=" + submatch(`data-shown="(\d+)"`, source(s, target))
	setKeys(s, "", "v", "other")
	require.Equal(t, 204, s.Get(refresh).Status)
	require.Contains(t, source(s, target+"&shown=1000000"), "key=app%2Fa", "a page of an earlier cluster")
	setKeys(s, "", "v", "app/b")
	require.Contains(t, source(s, refresh), "key=app%2Fb")
}

func TestAsOfTakesAnIndexATimeOrAnAge(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	then := time.Now().Add(-72 * time.Hour).Truncate(time.Second).Add(time.Second / 2)
	l.Wall = func() time.Time { return then }
	setKeys(s, "", "v", "early")
	index := l.DropHistory()
	l.Wall = time.Now
	setKeys(s, "", "v", "afterwards")
	for _, path := range []string{"/ui/keys", "/ui/activity"} {
		for _, at := range []string{fmt.Sprint(index), "1h", then.Format(time.RFC3339Nano), formatTime(then)} {
			page := source(s, path+"?at="+url.QueryEscape(at))
			require.Regexp(t, fmt.Sprintf(`as of index %d, <time[^>]*>%s<`, index, formatTime(then)), page)
			require.Contains(t, page, fmt.Sprintf(`"./services?at=%d"`, index))
			require.Contains(t, page, "early")
			require.NotContains(t, page, "afterwards")
		}
	}
	require.Regexp(t, `<footer>.*`+formatTime(then), source(s, "/ui/keys"))
	tooEarly := s.Get("/ui/keys?at=100h")
	require.Equal(t, 410, tooEarly.Status)
	require.Contains(t, string(tooEarly.Body), formatTime(then))
	require.Equal(t, 400, s.Get("/ui/keys?at=yesterday").Status)
}

func TestActivityAsOfATimeBeforeTheHistoryHasTheLastWrites(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	l.Wall = func() time.Time { return time.Now().Add(-3 * time.Hour) }
	setKeys(s, "", "v", "the-cause")
	l.Wall = time.Now
	for i := range activityChanges + 2 {
		setKeys(s, "", "v", fmt.Sprint("afterwards", i))
	}
	l.DropHistory()
	for _, at := range []string{"1h", time.Now().Add(-time.Hour).UTC().Format(time.RFC3339)} {
		page := source(s, "/ui/activity?at="+at)
		require.Regexp(t, `(?s)incomplete.*name="at"[^>]*value="20.*the-cause`, page)
		require.NotRegexp(t, `afterwards|id="live"`, page)
	}
}

func TestActivityFiltersByAuthor(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	secret, name := l.Token(t, `{"keys":{"":"write"}}`, 0)
	other, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	for range 3 { // the second write is hidden, and the third is shown as the newest
		setKeys(s, secret, "v", "mine")
	}
	setKeys(s, other, "v", "theirs")
	page := source(s, "/ui/activity?author="+name, "Cookie", cookieFor(t, s, secret))
	require.Contains(t, page, "key=mine")
	require.NotContains(t, page, "key=theirs")
	require.Contains(t, submatch(`href="([^"]+)">Show them`, page), "author="+name)
}

func TestAnUndoLinksToTheChangeThatItReverts(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	setKeys(s, "", "good", "k")
	bad := setKeys(s, "", "bad", "k")
	post(s, undoTarget(source(s, changeURL(bad))), "").Want(200)
	for _, page := range []string{"/ui/activity", changeURL(l.Published()), "/ui/keys/history?key=k"} {
		require.Contains(t, source(s, page),
			fmt.Sprintf(`href="%s">change %d<`, strings.TrimPrefix(changeURL(bad), "/ui/"), bad), page)
	}
}

func TestABusyKeyDoesNotDisplaceOtherChanges(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	for i := range activityChanges {
		setKeys(s, "", "v", "quiet"+strings.Repeat("x", i))
	}
	for i := range activityChanges {
		setKeys(s, "", fmt.Sprint(i), "busy")
	}
	page := source(s, "/ui/activity")
	require.Equal(t, activityChanges, strings.Count(page, "<bdi>quiet"))
	all := source(s, submatch(`href="([^"]+)">Show them`, page))
	require.Equal(t, activityChanges, strings.Count(all, "<bdi>busy"))
}

func TestUndoNeedsPermissionOnlyForTheKeysThatItShows(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	admin, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	secret, _ := l.Token(t,
		`{"keys":{"app/":"write","app/hidden":"deny","exact":"write","listed":"list","web/":"write","zone":"read"}}`, 0)
	cookie := cookieFor(t, s, secret)
	for _, test := range []struct{ undone, kept []string }{
		{undone: []string{"app/a", "web/a"}, kept: []string{"app/hidden", "listed"}},
		{undone: []string{"exact"}, kept: []string{"exactly"}},
	} {
		index := setKeys(s, admin, "v", slices.Concat(test.undone, test.kept)...)
		page := source(s, changeURL(index), "Cookie", cookie)
		require.Contains(t, page, fmt.Sprint("konsul kv undo ", index, " --partial"))
		require.Equal(t, 403, post(s, undoTarget(page), "", "Cookie", cookie).Status)
		result := post(s, undoTarget(page), "partial=on", "Cookie", cookie).Want(200)
		require.Contains(t, string(result.Body), fmt.Sprint("is partly undone. Keys changed back: ", len(test.undone)))
		for _, key := range test.undone {
			s.Get("/kv/"+key, "X-Konsul-Token", admin).Want(404)
		}
		for _, key := range test.kept {
			s.Get("/kv/"+key, "X-Konsul-Token", admin).Want(200)
		}
	}

	// The read-only key would be in the last of several transactions.
	for i := range 3 {
		setKeys(s, admin, strings.Repeat("v", 512<<10), fmt.Sprint("app/large", i))
	}
	setKeys(s, admin, "v", "zone")
	index := setKeys(s, admin, "bad", "app/large0", "app/large1", "app/large2", "zone")
	require.Empty(t, undoTarget(source(s, changeURL(index), "Cookie", cookie)))
	require.Equal(t, 403, post(s, fmt.Sprint("/activity/undo?index=", index), "", "Cookie", cookie).Status)
	require.Equal(t, index, l.Published())
}

func TestFormsCarryAMessage(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	setKeys(s, "", "v", "other") // index 1 cannot be a change
	send := func(message string, target ...any) uint64 {
		t.Helper()
		require.Equal(t, 400, post(s, fmt.Sprint(target...), "message=a%0Ab").Status)
		post(s, fmt.Sprint(target...), "message=<i>"+message).Want(200)
		index := l.Published()
		for _, page := range []string{"/ui/activity", changeURL(index), "/ui/keys/history?key=a/k"} {
			require.Contains(t, string(s.Get(page).Want(200).Body), "&lt;i&gt;"+message, page)
		}
		return index
	}
	saved := send("save", "/keys/save?key=a/k&value=v&format=text")
	for _, page := range []string{
		"/ui/keys/key?key=a/k", "/ui/keys/edit?key=a/k", "/ui/keys/new", "/ui/keys/delete-folder?prefix=a/",
		changeURL(saved),
	} {
		require.Contains(t, source(s, page), `name="message"`, page)
	}
	deleted := send("delete", "/keys/delete?key=a/k&cas=", saved)
	send("undo", "/activity/undo?prefix=a/&index=", deleted)
	send("folder", "/keys/delete-folder?prefix=a/&confirm=a/")
	send("revert", "/keys/revert?key=a/k&at=", saved)
}

func TestPagesOfThePastAreTheSameBelowTheWatermark(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		s, l, _ := serve(t, apitest.Config{})
		setMinute(l, 1)
		register(t, l, checked("web", "a", critical))
		session := s.Post("/sessions", `{"name":"job"}`).Want(201).String("id")
		s.Put("/kv/app/lock?acquire="+session, "").Want(200)
		index := setKeys(s, "", "old", "app/a", "app/b", "app/dir/c")
		setMinute(l, 2)
		register(t, l, checked("web", "a", passing))
		s.Delete("/sessions/" + session).Want(200)
		deleted := s.Delete("/kv?prefix=app/").Want(200).Index()
		setKeys(s, "", "new", "app/later")

		pages := map[string]string{}
		for _, target := range []string{
			"/ui/keys?prefix=app/&", "/ui/keys?q=dir&", "/ui/keys/history?key=app/a&", "/ui/activity?",
			"/ui/keys/key?key=app/lock&", "/ui/services?", "/ui/services/service?name=web&",
			"/ui/services/instance?name=web&id=a&", "/ui/nodes?", "/ui/sessions?",
		} {
			target += fmt.Sprint("at=", index)
			pages[target] = source(s, target)
		}
		for _, target := range []string{"/ui/activity", changeURL(deleted) + "&values=shown"} {
			pages[target] = source(s, target)
		}
		l.RaiseWatermark(t)
		for target, want := range pages {
			require.Equal(t, want, source(s, target), target)
		}
		post(s, undoTarget(source(s, changeURL(deleted))), "").Want(200)
		require.Equal(t, "old", s.Get("/kv/app/b").String("value"))
	})
}
