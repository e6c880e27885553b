package ui

import (
	"html"
	"net/http"
	"net/http/httptest"
	"net/url"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/record"
)

var urlAttribute = regexp.MustCompile(`<(\w+)[^<>]*? (?:href|src|action)="([^"]*)"`)

// The test follows the links as a browser does that has the console below /konsul/.
func TestAllLinksStayBelowThePathOfAProxy(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	s.Put("/kv/a/b", "v").Want(200)
	register(t, l, &record.Service{Name: "web", Id: "a", Node: apitest.LocalID})
	l.Apply0(&command.SessionCreate{Id: "s", Node: apitest.LocalID}, command.Type_TYPE_SESSION_CREATE)
	seen := map[string]bool{}
	for todo := []string{
		"/ui/", "/ui/no/such%2Fpage//x?a=/", "/ui/assets/a/b", "/ui/keys?at=x",
	}; len(todo) > 0; todo = todo[1:] {
		base, err := url.Parse("/konsul" + todo[0])
		require.NoError(t, err)
		page := s.Get(todo[0], "Via", "proxy")
		require.False(t, seen[todo[0]] && strings.Contains(string(page.Body), "no such endpoint"), todo[0])
		for _, match := range urlAttribute.FindAllStringSubmatch(string(page.Body), -1) {
			to, err := base.Parse(html.UnescapeString(match[2]))
			require.NoError(t, err)
			require.True(t, to.Host == "" && strings.HasPrefix(to.Path, "/konsul/ui/"), "%s in %s", match[0], todo[0])
			target := strings.TrimPrefix(to.RequestURI(), "/konsul")
			switch {
			case match[1] == "base":
				require.Equal(t, "/ui/", target, todo[0])
				base = to
			case match[1] != "form" && to.Fragment == "" && !seen[target]:
				seen[target] = true
				todo = append(todo, target)
			}
		}
	}
	require.Contains(t, seen, "/ui/keys/edit?key=a%2Fb")
	require.Contains(t, seen, "/ui/assets/console.js")

	redirected := httptest.NewRecorder()
	s.ServeHTTP(redirected, httptest.NewRequest(http.MethodGet, "/ui", nil))
	require.Equal(t, "ui/", redirected.Header().Get("Location"))
}

func TestFormsPassAProxyThatReplacesHost(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	const proxy = "http://proxy.test"
	post(s, "/keys/save", "key=k", "Origin", proxy).Want(200)

	// Another site cannot send the header of a form, and the header opens nothing else.
	preflight := s.Do(http.MethodOptions, "/ui/keys/save", "", "Origin", proxy, "Access-Control-Request-Method", "POST")
	require.Empty(t, preflight.Header.Get("Access-Control-Allow-Origin"))
	require.Equal(t, 403, s.Do(http.MethodPost, "/ui/keys/save", "key=other", "Origin", proxy).Status)
	require.Equal(t, 403, post(s, "/keys/save", "key=other", "Origin", proxy, "Sec-Fetch-Site", "same-site").Status)
	require.Equal(t, 403, s.Put("/kv/other", "v", "Origin", proxy, formHeader, "page").Status)
	s.Get("/kv/other").Want(404)
}

// nginx refuses a response with more than 4 KiB of headers, and then avoids the node.
func TestTheHeaderOfAResponseFitsIntoTheBufferOfAProxy(t *testing.T) {
	s, _, _ := serve(t, apitest.Config{})
	folder := url.QueryEscape(strings.Repeat("é", 2000) + "/")
	for _, target := range []string{
		"/keys/delete?key=" + folder + "k",
		"/keys/save?key=" + folder + "a/k",
		"/keys/delete-folder?prefix=" + folder + "a/&confirm=" + folder + "a/",
	} {
		response := post(s, target, "").Want(200)
		var header strings.Builder
		require.NoError(t, response.Header.Write(&header))
		require.Less(t, header.Len(), 4096)
		require.Equal(t, "/ui/keys", follow(response.Header.Get("X-Konsul-Next")))
	}
}
