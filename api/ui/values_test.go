package ui

import (
	"fmt"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/service"
)

const withValues = "/ui/keys?values=shown"

func TestAFolderShowsAndSearchesValuesOnRequest(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	s.Put("/kv/other", "DB.outside").Want(200)
	s.Put("/kv/app/cache/size", "64MB").Want(200)
	then := s.Put("/kv/app/store/primary/host", "DB.old").Want(200).Index()
	s.Put("/kv/app/store/primary/host", "DB.new").Want(200)

	page := source(s, "/ui/keys?prefix=app/")
	require.NotContains(t, page, "64MB")
	page = source(s, submatch(`href="([^"]+)" *>Keys with values`, page))
	require.Regexp(t, `(?s)cache/size.*64MB.*store/primary/host.*DB.new`, page)
	require.NotContains(t, page, "outside")

	page = source(s, "/ui/keys?prefix=app/&q=db.")
	page = source(s, submatch(`href="([^"]+)">Search the values too`, page))
	require.Contains(t, page, "<mark>DB.</mark>new")
	require.NotContains(t, page, "64MB")
	require.Contains(t, source(s, withValues+"&q=CACHE"), "64MB")
	require.Contains(t, source(s, withValues+"&q=db.old"), "No key")

	page = source(s, fmt.Sprint(withValues, "&q=db.old&at=", then))
	require.Contains(t, page, "<mark>DB.old</mark>")
	require.Contains(t, submatch(`href="([^"]+)">Show the present`, page), "values=shown")
}

func TestASearchRevealsNoValueThatTheTokenMayOnlyList(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	writer, author := l.Token(t, writesKeys, 0)
	setKeys(s, writer, "hunter2", "app/listed", "app/open", "hidden")
	secret, _ := l.Token(t, `{"keys":{"app/":"list","app/open":"read"}}`, 0)
	cookie := cookieFor(t, s, secret)
	for _, target := range []string{withValues, withValues + "&q=hunter2"} {
		page := source(s, target, "Cookie", cookie)
		require.Equal(t, 1, strings.Count(page, "<samp>"), target)
		require.Contains(t, page, "app/open")
		require.Contains(t, page, "may not read")
		require.NotContains(t, page, "listed")
	}
	require.Contains(t, source(s, withValues+"&q="+author, "Cookie", cookie), "No key",
		"only the value of a record counts")

	secret, _ = l.Token(t, `{"keys":{"":"list"}}`, 0)
	cookie = cookieFor(t, s, secret)
	require.Equal(t, 403, s.Get(withValues+"&q=hunter2", "Cookie", cookie).Status)
	page := source(s, "/ui/keys?q=hunter2", "Cookie", cookie)
	require.Contains(t, page, "No key")
	require.NotContains(t, page, "values=shown")
}

func TestPagesOfValuesAreBoundedAndLeaveNothingOut(t *testing.T) {
	testkit.Long(t)
	s, _, _ := serve(t, apitest.Config{})
	const large = 20 // 10 MB
	for i := range large {
		s.Put(fmt.Sprintf("/kv/large/%02d", i), strings.Repeat("<", 500_000)+fmt.Sprint("end", i)).Want(200)
	}
	for i := range valuesPageSize + 1 {
		s.Put(fmt.Sprint("/kv/small/", i), "v").Want(200)
	}
	for query, want := range map[string]int{
		"&prefix=large/": large,
		"&prefix=small/": valuesPageSize + 1,
		"&q=end19":       1,
	} {
		pages, rows := 0, 0
		for next := withValues + query; next != ""; pages++ {
			page := source(s, next)
			require.Less(t, len(page), 100_000)
			rows += strings.Count(page, "<samp>")
			next = submatch(`href="([^"]+)">(?:Next page|Continue the search)`, page)
		}
		require.Equal(t, []int{2, want}, []int{pages, rows}, query)
	}
}

func TestPreviews(t *testing.T) {
	long := strings.Repeat("İ", 200) // its lower case is shorter
	for _, c := range []struct{ value, part, want string }{
		{"", "", "[]"},
		{"a\r\nb\u202e", "", `[]a ↵ b\u202e`},
		{"\xff\x00", "", "ff 00[]"},
		{strings.Repeat("\x00", 99), "", strings.Repeat("00 ", hexWidth) + "…[]"},
		{"a" + long, "x", "[]a" + long[:158] + "…"},
		{long + "NEEDLE!", "needle", "…" + long[:40] + "[NEEDLE]!"},
		{long, long, "[" + long[:160] + "]…"},
	} {
		p := previewOf("k", []byte(c.value), []byte(c.part))
		require.Equal(t, c.want, p.Text+"["+p.Marked+"]"+p.Rest)
	}
}

func FuzzAPreviewIsShortText(f *testing.F) {
	f.Add(strings.Repeat("€", 99)+"é", "\xa9")
	f.Add(strings.Repeat("€", 99), "\x82")
	f.Fuzz(func(t *testing.T, value, part string) {
		p := previewOf("k", []byte(value), []byte(part))
		shown := p.Text + p.Marked + p.Rest
		require.True(t, utf8.ValidString(shown) && len(shown) < 10*previewSize, shown)
	})
}
