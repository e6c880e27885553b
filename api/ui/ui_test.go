package ui

import (
	"cmp"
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

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/internal/testkit/bubble"
	"github.com/neogan74/konsul/service"
	"github.com/neogan74/konsul/service/admission"
	"github.com/neogan74/konsul/service/audit"
)

func TestMain(m *testing.M) { testkit.Main(m) }

func serve(t *testing.T, cfg apitest.Config) (*apitest.Server, *apitest.Local, *Console) {
	t.Helper()
	l := apitest.NewLocal(t)
	var u *Console
	cfg.Frontends = []apitest.Frontend{func(s *service.Service) api.Frontend {
		u = New(s)
		return u.Frontend()
	}}
	s := apitest.Start(t, cfg, l, nil)
	return s, l, u
}

func post(s *apitest.Server, target, form string, header ...string) *apitest.Response {
	return s.Do(http.MethodPost, "/ui"+target, form, append([]string{formHeader, "page"}, header...)...)
}

// follow returns the target of a request for a link in a page, or for a target.
func follow(link string) string {
	if strings.HasPrefix(link, "/") {
		return link
	}
	return "/ui/" + strings.TrimPrefix(link, "./")
}

func cookieFor(t *testing.T, s *apitest.Server, secret string) string {
	t.Helper()
	c, err := http.ParseSetCookie(post(s, "/sign-in",
		"secret="+url.QueryEscape(secret)).Want(200).Header.Get("Set-Cookie"))
	require.NoError(t, err)
	require.True(t, c.HttpOnly && c.SameSite == http.SameSiteStrictMode)
	require.NotContains(t, c.Value, secret)
	return c.Name + "=" + c.Value
}

func TestEveryRouteNeedsATokenThatAllowsIt(t *testing.T) {
	s, l, u := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	secret, _ := l.Token(t, `{}`, 0)
	cookie := cookieFor(t, s, secret)
	for _, e := range u.endpoints() {
		if slices.Contains([]string{"", "/assets/{file}", "/sign-in", "/sign-out"}, e.Pattern) {
			continue
		}
		target := "/ui" + e.Pattern +
			"?key=k&name=n&id=i&prefix=p/&confirm=p/&rules={}&token=t&resource=keys&level=read"
		a := s.Do(e.Method, target, "", formHeader, "page")
		require.Equal(t, 401, a.Status, e.Pattern)
		require.Contains(t, a.Header.Get("Content-Security-Policy"), "default-src 'none'")
		if e.Pattern != "/access" && e.Pattern != "/" { // see TestATokenLandsOnItsFirstPage
			require.Equal(t, 403, s.Do(e.Method, target, "", formHeader, "page", "Cookie", cookie).Status, e.Pattern)
		}
	}
}

func TestATokenLandsOnItsFirstPage(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	for rules, want := range map[string]string{
		`{"cluster":"read"}`:          "/ui/",
		`{"keys":{"app/":"list"}}`:    "/ui/keys",
		`{"keys":{"app/":"write"}}`:   "/ui/keys",
		`{"services":{"web":"read"}}`: "/ui/services",
		`{"checks":"read"}`:           "/ui/nodes",
		`{"sessions":"read"}`:         "/ui/sessions",
		`{"services":{"web":"list"}}`: "/ui/access",
		`{}`:                          "/ui/access",
	} {
		secret, _ := l.Token(t, rules, 0)
		require.Equal(t, want,
			follow(post(s, "/sign-in", "secret="+url.QueryEscape(secret)).Header.Get("X-Konsul-Next")), rules)
		cookie := cookieFor(t, s, secret)
		res, err := s.HTTP.Client().Do(s.Request(http.MethodGet, "/ui/", nil, "Cookie", cookie))
		require.NoError(t, err)
		require.NoError(t, res.Body.Close())
		require.Equal(t, want, follow(cmp.Or(res.Header.Get("Location"), res.Request.URL.Path)), rules)

		page := string(s.Get(want, "Cookie", cookie).Want(200).Body)
		header, _, _ := strings.Cut(page, "</header>")
		for _, tab := range allTabs[1:] {
			allowed := s.Get("/ui/"+tab.Section, "Cookie", cookie).Status != http.StatusForbidden
			require.Equal(t, allowed, strings.Contains(header, `href="./`+tab.Section+`"`), "%s with %s",
				tab.Title, rules)
		}
	}
}

func TestTheCookieIsOnlyForTheConsolesOwnPages(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	secret, _ := l.Token(t, `{"keys":{"":"write"}}`, 0)
	cookie := cookieFor(t, s, secret)
	s.Get("/kv", "Cookie", cookie).Want(401)
	require.Equal(t, 403, s.Do(http.MethodPost, "/ui/keys/save", "key=k", "Cookie", cookie).Status)
	s.Get("/kv/k", "X-Konsul-Token", secret).Want(404)
	post(s, "/keys/save", "key=k", "Cookie", cookie).Want(200)
	post(s, "/sign-out", "", "Cookie", cookie).Want(200)
	require.Equal(t, 401, s.Get("/ui/keys", "Cookie", cookie).Status)
}

func TestASignInAndAFormAreAuditedOnceWithTheirToken(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "audit")
		log := audit.Open(audit.Config{Path: file, Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry()})
		s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true, Audit: log}})
		secret, id := l.Token(t, `{"keys":{"":"write"}}`, 0)
		post(s, "/keys/save", "key=k", "Cookie", cookieFor(t, s, secret)).Want(200)
		s.HTTP.Close()
		log.Close()
		b, err := os.ReadFile(file)
		require.NoError(t, err)
		caller := `"token":"` + id + `","name":"` + id + `","client":"127.0.0.1","method":"POST",`
		require.Contains(t, string(b), caller+`"route":"/ui/sign-in","what":["`+id+`"],"status":200`)
		require.Contains(t, string(b), caller+`"route":"/ui/keys/save","what":["k"]`)
		require.Equal(t, 2, strings.Count(string(b), "\n"))
		require.NotContains(t, string(b), secret)
	})
}

func TestAFormThatIsSentAgainIsAppliedOnce(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	post(s, "/keys/save", "key=k&value=1").Want(200)
	post(s, "/keys/save", "key=k&value=1").Want(200)
	require.Equal(t, 409, post(s, "/keys/save", "key=k&value=2").Status)
	require.Len(t, s.Get("/changes?key=k").Object()["changes"], 1)
}

func TestSessionsShowOnlyWhatTheTokenMaySee(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	owner, _ := l.Token(t, `{"keys":{"":"write"},"sessions":"write"}`, 0)
	id := s.Post("/sessions", "{}", "X-Konsul-Token", owner).Want(201).String("id")
	for _, key := range []string{"public", "private"} {
		s.Put("/kv/"+key+"?acquire="+id, "v", "X-Konsul-Token", owner).Want(200)
	}
	reader, _ := l.Token(t, `{"keys":{"public":"read"},"sessions":"write"}`, 0)
	for _, target := range []string{"/ui/sessions", "/ui/keys/key?key=public"} {
		page := string(s.Get(target, "Cookie", cookieFor(t, s, reader)).Want(200).Body)
		require.Contains(t, page, "public")
		require.NotContains(t, page, "private")
		require.NotContains(t, page, "End this session")
	}
	require.Equal(t, 403, post(s, "/sessions/end", "id="+id, "Cookie", cookieFor(t, s, reader)).Status)
	require.Contains(t, source(s, "/ui/sessions", "Cookie", cookieFor(t, s, owner)), "End this session")
}

func TestAccessShowsNamesAndLoginRules(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	admin, _ := l.Token(t, `{"acl":"write"}`, 0)
	rule := `{"issuer":"https://ci.example","audience":"a","claims":{"sub":"b"},"policies":["read-only"]}`
	s.PutJSON("/acl/login-rules/ci", rule, "X-Konsul-Token", admin).Want(200)
	cookie := cookieFor(t, s, admin)
	post(s, "/access/token", "name=alice", "Cookie", cookie).Want(200)
	require.Regexp(t, `(?s)https://ci.example.*>alice<`, source(s, "/ui/access", "Cookie", cookie))
}

func TestTenThousandServices(t *testing.T) {
	testkit.Long(t)
	s, l, _ := serve(t, apitest.Config{})
	for i := range 10_000 {
		l.Apply0(&record.Service{Name: fmt.Sprintf("s%04d", i), Id: "a", Node: "n", Address: "a", Port: 1},
			command.Type_TYPE_SERVICE_SET)
	}
	begin := time.Now()
	page := string(s.Get("/ui/services?skip=9800").Want(200).Body)
	t.Log(time.Since(begin), len(page), "bytes")
	require.Equal(t, pageSize, strings.Count(page, "name=s98"))
	require.Contains(t, page, "?skip=9900")
	require.Less(t, len(page), 50_000)
	begin = time.Now()
	s.Get("/ui/").Want(200)
	t.Log("the overview:", time.Since(begin))
}

func TestPagesOfKeysAndVersionsLeaveNothingOut(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	for i := range pageSize + 1 {
		s.Put(fmt.Sprintf("/kv/%%ff%d/k", i), "v").Want(200)
		s.Put("/kv/k", fmt.Sprint(i)).Want(200)
	}
	for target, item := range map[string]string{"/ui/keys": `class="folder"`, "/ui/keys/history?key=k": "<ins>"} {
		n := 0
		for next := []string{"", target}; next != nil; {
			page := string(s.Get(follow(html.UnescapeString(next[1]))).Want(200).Body)
			n += strings.Count(page, item)
			next = regexp.MustCompile(`href="([^"]+)">Next page`).FindStringSubmatch(page)
		}
		require.Equal(t, pageSize+1, n, target)
	}
}

func TestChangesOfPoliciesAndTokens(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	admin, _ := l.Token(t, `{"acl":"write"}`, 0)
	secret, id := l.Token(t, `{"keys":{"":"read"}}`, 0)
	cookie, user := cookieFor(t, s, admin), cookieFor(t, s, secret)
	require.Equal(t, 400, post(s, "/access/policy", "rules={}&name="+id, "Cookie", cookie).Status)
	s.Get("/ui/keys", "Cookie", user).Want(200)
	seen := s.Get("/acl/policies/"+id, "X-Konsul-Token", admin).Uint("modify_index")
	require.Equal(t, 400,
		post(s, fmt.Sprint("/access/policy?cas=", seen-1), "rules={}&name="+id, "Cookie", cookie).Status)
	require.Contains(t, string(s.Get("/ui/access", "Cookie", cookie).Body), fmt.Sprint("cas=", seen))
	post(s, fmt.Sprint("/access/policy?cas=", seen), "rules={}&name="+id, "Cookie", cookie).Want(200)
	require.Equal(t, 403, s.Get("/ui/keys", "Cookie", user).Status)
	post(s, "/access/delete-token", "id="+id, "Cookie", cookie).Want(200)
	require.Equal(t, 401, s.Get("/ui/keys", "Cookie", user).Status)
	post(s, "/access/delete-policy", "id="+id, "Cookie", cookie).Want(200)
	s.Get("/acl/policies/"+id, "X-Konsul-Token", admin).Want(404)
}

func TestAPageDoesNotWaitForMemoryThatItHolds(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{HTTP: api.Config{MaxMemory: maxForm}})
	s.Put("/kv/k", "v").Want(200)
	s.Get("/ui/keys/key?key=k").Want(200)
	post(s, "/keys/review?key=k", "value="+strings.Repeat("v", 100_000)).Want(200)
}

func TestDeletingAFolderShowsTheUndoCommand(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	before := s.Put("/kv/a%20b/k", "v").Want(200).Index()
	text := string(post(s, "/keys/delete-folder", "prefix=a+b/&confirm=a+b/").Want(200).Body)
	require.Contains(t, text, fmt.Sprint("konsul kv undo ", before+1))
}

func TestAnOldValueIsBroughtBack(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	old := s.Put("/kv/k", "old").Want(200).Index()
	s.Delete("/kv/k").Want(200)
	now := s.Put("/kv/k?ttl=1h&flags=3", "new").Want(200).Index()
	require.Contains(t, string(s.Get("/ui/keys/history?key=k").Want(200).Body), ">deleted<")
	conflict := post(s, fmt.Sprint("/keys/revert?key=k&at=", old), "")
	require.Equal(t, 409, conflict.Status)
	require.Contains(t, string(conflict.Body), fmt.Sprintf("at index %d, with flags 3 and a TTL of ", now))
	post(s, fmt.Sprint("/keys/revert?key=k&at=", old), fmt.Sprint("replace=", now)).Want(200)
	require.Equal(t, "old", s.Get("/kv/k").String("value"))
}

func TestTheAuditLogHasTheNamesOfDeregistrationsAndRefusals(t *testing.T) {
	bubble.Test(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "audit")
		log := audit.Open(audit.Config{Path: file, Logger: hclog.NewNullLogger(), Registerer: prometheus.NewRegistry()})
		s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true, Audit: log}})
		l.Apply0(&record.Service{Name: "web", Id: "one", Address: "h"}, command.Type_TYPE_SERVICE_SET)
		secret, _ := l.Token(t, `{"keys":{"app/":"write"},"services":{"web":"write"}}`, 0)
		cookie := cookieFor(t, s, secret)
		post(s, "/services/deregister", "name=web&id=one", "Cookie", cookie).Want(200)
		post(s, "/services/deregister", "name=db&id=one", "Cookie", cookie)
		s.Get("/ui/keys/key?key=secret", "Cookie", cookie)
		post(s, "/keys/delete?key=anonymous", "") // these two are refused at the route
		post(s, "/access/policy?subject=policy", "name=policy", "Cookie", cookie)
		s.HTTP.Close()
		log.Close()
		b, err := os.ReadFile(file)
		require.NoError(t, err)
		for _, want := range []string{
			`["web"],"status":200`, `["db"],"status":403`, `["secret"],"status":403`, `["anonymous"],"status":401`,
			`["policy"],"status":403`,
		} {
			require.Contains(t, string(b), want)
		}
	})
}

func TestAWrongMethodOnThePrefixNamesTheRightOnes(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	require.Equal(t, "GET, HEAD", post(s, "", "").Header.Get("Allow"))
}

func TestALongValueIsShownInPieces(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	value := strings.Repeat("<€", admission.SmallSize)
	require.Greater(t, len(pieces(value)), 1)
	s.Put("/kv/k", value).Want(200)
	require.Contains(t, string(s.Get("/ui/keys/key?key=k").Want(200).Body), ">\n"+html.EscapeString(value)+"</pre>")
	require.Contains(t, string(s.Get("/ui/keys/edit?key=k").Want(200).Body),
		">\n"+html.EscapeString(value)+"</textarea>")
	require.Contains(t, string(s.Get("/ui/keys/new").Want(200).Body), ">\n</textarea>")
}
