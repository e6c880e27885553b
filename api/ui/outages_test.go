package ui

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/fsm/command"
	"github.com/neogan74/konsul/internal/persistence/keys"
	"github.com/neogan74/konsul/internal/persistence/record"
	"github.com/neogan74/konsul/service"
)

var ageInRow = regexp.MustCompile(` \([^)]*\)`)

// sectionRows returns the rows in the section with an id, without the ages of their times.
func sectionRows(page *apitest.Response, id string) []string {
	_, section, _ := strings.Cut(string(page.Want(200).Body), `id="`+id+`"`)
	section, _, _ = strings.Cut(section, "</table>")
	all := rows(section)
	for i, row := range all {
		all[i] = ageInRow.ReplaceAllString(row, "")
	}
	return all
}

// setMinute sets the leader's clock to a minute after 2020-03-01 09:00.
func setMinute(l *apitest.Local, minute int) {
	l.Wall = func() time.Time { return time.Date(2020, 3, 1, 9, minute, 0, 0, time.UTC) }
}

// checked returns an instance with one check. The state machine must ignore the check's time.
func checked(name, id string, status record.Status) *record.Service {
	check := &record.Check{Id: "c", Kind: record.Check_PASSIVE, Status: status, Time: 1}
	return &record.Service{Name: name, Id: id, Node: "n", DependsOnNode: true, Checks: []*record.Check{check}}
}

func expireInstance(t *testing.T, l *apitest.Local, name, id string) {
	t.Helper()
	register(t, l, &record.Service{Name: name, Id: id, Ttl: int64(time.Second)})
	l.Advance(2 * time.Second)
}

func TestAServiceIsDownSinceItsLastInstanceFailed(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	setMinute(l, 1)
	register(t, l, checked("web", "a", critical))
	register(t, l, checked("web", "b", passing))
	register(t, l, checked("db", "a", passing))
	require.Empty(t, sectionRows(s.Get("/ui/"), "services-down"))
	require.Equal(t, []string{"web degraded 1 critical, 1 passing"}, sectionRows(s.Get("/ui/"), "services-degraded"))

	setMinute(l, 2)
	register(t, l, checked("web", "b", critical))
	setMinute(l, 3)
	l.Apply0(&record.Node{Id: "n", Name: "n", Member: true, Lost: true, LostTime: 1}, command.Type_TYPE_NODE_SET)

	// None of these is a new failure.
	setMinute(l, 4)
	l.Apply0(&record.Node{Id: "n", Name: "renamed", Member: true, Lost: true}, command.Type_TYPE_NODE_SET)
	register(t, l, checked("web", "a", critical))
	l.Apply0(&command.ServiceDelete{Name: "web", Id: "b", Failed: true}, command.Type_TYPE_SERVICE_DELETE)

	page := s.Get("/ui/")
	require.Equal(t, []string{
		"db down since 2020-03-01 09:03:00 UTC 1 critical changes before",
		"web down since 2020-03-01 09:02:00 UTC 1 critical, 1 expired changes before",
	}, sectionRows(page, "services-down"))
	require.Contains(t, string(page.Body), `href="activity?at=2020-03-01T09%3A02%3A00Z"`)
}

func TestAnExpiredServiceIsDownUntilItIsDismissed(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	list := func(query string) []string { return sectionRows(s.Get("/ui/services"+query), "main") }
	for minute, id := range []string{"a", "c", "b"} {
		setMinute(l, minute)
		expireInstance(t, l, "Web", id)
	}
	require.Equal(t, []string{"web down since 2020-03-01 09:02:00 UTC 3 expired"}, list("?q=we"))
	s.Do("DELETE", "/services/web?id=b", "").Want(200)
	want := []string{"web down since 2020-03-01 09:01:00 UTC 2 expired"}
	require.Equal(t, want, list(""))

	past := fmt.Sprint("at=", l.Published())
	post(s, "/services/dismiss?name=web", "").Want(200)
	require.Empty(t, list(""))
	require.Equal(t, 404, s.Get("/ui/services/service?name=web").Status)
	require.Equal(t, want, list("?"+past), "a state that is loaded from the engine, as at a start")
	require.Equal(t, []string{"a 2020-03-01 09:00:00 UTC", "c 2020-03-01 09:01:00 UTC"},
		sectionRows(s.Get("/ui/services/service?name=WEB&"+past), "expired"))

	expireInstance(t, l, "web", "a")
	l.Advance(keys.GoneFor)
	require.Empty(t, list(""))

	register(t, l, checked("web", "a", critical))
	require.Equal(t, 400, post(s, "/services/dismiss?name=web", "").Status)
	post(s, "/services/deregister?name=web&id=a", "").Want(200)
	require.Empty(t, list(""), "a deregistered service is not down")
}

func TestOnlyARecentExpiryDegradesAService(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{})
	setMinute(l, 0)
	register(t, l, checked("web", "new", passing))
	expireInstance(t, l, "web", "old")
	require.Equal(t, []string{"web passing 1 passing, 1 expired"}, sectionRows(s.Get("/ui/services"), "main"))
	l.Wall = time.Now
	expireInstance(t, l, "web", "recent")
	require.Equal(t, []string{"web degraded 1 passing, 2 expired"}, sectionRows(s.Get("/ui/services"), "main"))
}

func TestOutagesAreBoundedAndFiltered(t *testing.T) {
	s, l, _ := serve(t, apitest.Config{Service: service.Config{ACL: true}})
	for i := range 15 {
		register(t, l, checked(fmt.Sprint("critical-", i), "a", critical))
		expireInstance(t, l, fmt.Sprint("expired-", i), "a")
	}
	register(t, l, checked("slow", "a", warning))
	for prefix, want := range map[string]struct{ down, degraded, series int }{
		"": {maxOutages, 1, 20}, "critical-7": {1, 0, 1}, "expired-7": {1, 0, 1}, "slow": {0, 1, 0},
	} {
		secret, _ := l.Token(t, fmt.Sprintf(`{"cluster":"read","services":{%q:"read"}}`, prefix), 0)
		cookie := cookieFor(t, s, secret)
		page := s.Get("/ui/", "Cookie", cookie)
		require.Len(t, sectionRows(page, "services-down"), want.down, prefix)
		require.Len(t, sectionRows(page, "services-degraded"), want.degraded, prefix)
		require.Equal(t, prefix == "", strings.Contains(string(page.Body), "30 services are down"))
		require.Equal(t, 403, post(s, "/services/dismiss?name=expired-7", "", "Cookie", cookie).Status)

		metrics := string(s.Get("/metrics", "Authorization", "Bearer "+secret).Want(200).Body)
		require.Contains(t, metrics, "\nkonsul_services_down 30\n")
		require.Equal(t, want.series, strings.Count(metrics, "\nkonsul_service_down{"), prefix)
	}
}

func TestPublicMetricsNameNoService(t *testing.T) {
	cfg := service.Config{ACL: true}
	cfg.Admin.MetricsPublic = true
	s, l, _ := serve(t, apitest.Config{Service: cfg})
	expireInstance(t, l, "payments", "a")
	metrics := string(s.Get("/metrics").Want(200).Body)
	require.Contains(t, metrics, "\nkonsul_services_down 1\n")
	require.NotContains(t, metrics, "payments")
}
