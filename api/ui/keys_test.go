package ui

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/service"
)

// setWithMessage writes a key, and returns the index. secret may be empty.
func setWithMessage(s *apitest.Server, secret, key, value, message string) uint64 {
	txn := fmt.Sprintf(`{"message":%q,"then":[{"op":"set","key":%q,"value":%q}]}`, message, key, value)
	return s.Post("/txn", txn, "X-Konsul-Token", secret).Want(200).Index()
}

func TestListsShowTheLastChangeOfEachReadableKey(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	secret, name := l.Token(t, `{"keys":{"":"write"}}`, 0)
	cookie := cookieFor(t, s, secret)
	first := setWithMessage(s, secret, "app/db/a", "1", "reason-1")
	second := setWithMessage(s, secret, "app/db/a", "2", "reason-2")
	setKeys(s, secret, "v", "app/db/b")
	for target, want := range map[string]uint64{
		"/ui/keys?prefix=app/db/":              second,
		"/ui/keys?q=DB":                        second,
		"/ui/keys/delete-folder?prefix=app/":   second,
		"/ui/keys/key?key=app/db/a":            second,
		fmt.Sprint("/ui/keys?q=db&at=", first): first,
	} {
		page := source(s, target, "Cookie", cookie)
		require.Equal(t, 1, strings.Count(page, "reason-"), target)
		require.Contains(t, page, fmt.Sprint("reason-", want-first+1), target)
		require.Regexp(t, "(?s)<time.*>"+name+"<", page, target)
		require.Contains(t, page, strings.TrimPrefix(changeURL(want), "/ui/")+"&", target)
	}

	lister, _ := l.Token(t, `{"keys":{"app/":"list","app/db/b":"read"}}`, 0)
	page := source(s, "/ui/keys?prefix=app/db/", "Cookie", cookieFor(t, s, lister))
	require.Regexp(t, `(?s)<bdi>a</bdi></a>\s*<li>.*>`+name+"<", page)
	require.NotContains(t, page, "Delete this folder")
}

func TestAKeyFromBeforeTheHistoryHasNoMessageAndNoLink(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	setKeys(s, "", "v", "other")
	setWithMessage(s, "", "old", "v", "reason-1")
	setWithMessage(s, "", "other", "v", "reason-2")
	backup := s.Get("/snapshot").Want(200).Body
	check := func() {
		t.Helper()
		setWithMessage(s, "", "other", "v", "reason-3")
		page := source(s, "/ui/keys?q=old")
		require.Contains(t, page, "<small><time")
		require.NotRegexp(t, "reason-|activity/change", page)
	}
	l.DropHistory()
	check()
	s.Put("/snapshot", string(backup), "Content-Type", "application/octet-stream").Want(200)
	check()
}

func TestLargeValuesShortenAPageOfKeys(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	for i := range 17 {
		s.Put(fmt.Sprint("/kv/a/", i), strings.Repeat("v", keys.MaxValueLen)).Want(200)
	}
	page := source(s, "/ui/keys?prefix=a/")
	require.Equal(t, 16, strings.Count(page, "<small><time"))
	page = source(s, submatch(`href="([^"]+)">Next page`, page))
	require.Equal(t, 1, strings.Count(page, "<small><time"))
	require.Contains(t, source(s, "/ui/keys/delete-folder?prefix=a/"), "only the first 16")
}

func TestAKeyOpensForReading(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	index := s.Put("/kv/k", "mixed\r\nendings\n").Want(200).Index()
	page := source(s, "/ui/keys/key?key=k")
	require.Contains(t, page, "endings\n</pre>")
	require.NotContains(t, page, "<textarea")
	require.Contains(t, source(s, submatch(`href="([^"]+)">Edit<`, page)), "0d 0a")
	require.NotContains(t, source(s, fmt.Sprint("/ui/keys/key?key=k&at=", index)), ">Edit<")
}

func TestOnlyTheReviewedChangeIsSaved(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	query := fmt.Sprint("?key=k&cas=", s.Put("/kv/k?ttl=1h", "before").Want(200).Index())
	shown := string(post(s, "/keys/review"+query, "value=after&flags=7").Want(200).Body)
	require.Regexp(t, "(?s)<del.*before.*<ins.*after.*from 0 to 7.*loses its TTL", shown)
	require.NotContains(t, shown, "checkbox")

	save := "/keys/save" + query + "&reviewed=" + submatch(`name="reviewed" value="(\w+)"`, shown)
	for _, form := range []string{"value=after%0A&flags=7", "value=after", "value=after&flags=7&ttl=1m"} {
		require.Equal(t, 409, post(s, save, form).Status, form)
	}
	require.Equal(t, "before", s.Get("/kv/k").String("value"))
	post(s, save, "value=after&flags=7&message=why").Want(200)
	require.Equal(t, "after", s.Get("/kv/k").String("value"))
}

func TestAConflictNamesTheOtherAuthor(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	mine, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	theirs, name := l.Token(t, `{"keys":{"k":"write"}}`, 0)
	cookie := cookieFor(t, s, mine)
	query := fmt.Sprint("?key=k&cas=", setKeys(s, mine, "v", "k"))
	later := setWithMessage(s, theirs, "k", "theirs", "urgent")
	for route, status := range map[string]int{"/keys/review": 200, "/keys/save": 409, "/keys/delete": 409} {
		r := post(s, route+query, "value=mine", "Cookie", cookie)
		require.Equal(t, status, r.Status, route)
		require.Regexp(t, `(?s)written by .*>`+name+`<.*urgent.*theirs.*name="replace"`, string(r.Body))
	}

	// The consent covers only the version that was shown.
	s.Delete("/kv/k", "X-Konsul-Token", theirs).Want(200)
	r := post(s, "/keys/save"+query, fmt.Sprint("value=mine&replace=", later), "Cookie", cookie)
	require.Regexp(t, "deleted by .*>"+name+"<", string(r.Body))
	post(s, "/keys/save"+query, "value=mine&replace=0", "Cookie", cookie).Want(200)
	require.Equal(t, 403, post(s, "/keys/review?key=hidden", "", "Cookie", cookieFor(t, s, theirs)).Status)
}

func TestAValueThatDoesNotParseNeedsConsent(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	const broken = "[\n}"
	for key, format := range map[string]string{"a.json": "text", "a.yaml": "hex", "a.yml": "json", "a": "json"} {
		form := url.Values{"name": {key}, "format": {format}, "value": {encode([]byte(broken), format)}}.Encode()
		revert := fmt.Sprint("/keys/revert?key=", key, "&at=", l.Published()+1)
		for _, target := range []string{"/keys/save", revert} {
			r := post(s, target, form)
			require.Equal(t, 400, r.Status, key)
			require.Regexp(t, key+`</bdi> does not parse as \w+: line 2`, string(r.Body))
			s.Get("/kv/" + key).Want(404)
			post(s, target, form+"&no_verify=on").Want(200)
			require.Equal(t, broken, s.Get("/kv/"+key).String("value"))
			s.Delete("/kv/" + key).Want(200)
		}
	}
	require.Equal(t, 413, post(s, "/keys/review", "key=a.yml&value="+strings.Repeat("v", keys.MaxValueLen+1)).Status)
}

func TestAnEditThatBreaksADocumentNeedsConsent(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	for _, c := range []struct{ old, edited, problem string }{
		{"server:\n  port: 80\n", "server:\n  port: 80\n host: a\n", "does not parse as YAML: line 3"},
		{"a: 1\nb: 2", "a:1\nb:2", "it was a mapping or a list"},
		{`{"a": 1}`, `{"a": 1,}`, "does not parse as JSON: line 1"},
		{"Error: no disk", "Error: disk: full", ""},
	} {
		target := fmt.Sprint("/keys/save?key=config&cas=", s.Put("/kv/config", c.old).Want(200).Index())
		form := url.Values{"format": {"text"}, "value": {c.edited}}.Encode()
		if c.problem != "" {
			r := post(s, target, form)
			require.Equal(t, 400, r.Status, c.edited)
			require.Contains(t, string(r.Body), c.problem)
			require.Equal(t, c.old, s.Get("/kv/config").String("value"))
			form += "&no_verify=on"
		}
		post(s, target, form).Want(200)
		require.Equal(t, c.edited, s.Get("/kv/config").String("value"))
	}
}
