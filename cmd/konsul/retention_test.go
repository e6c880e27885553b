package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api"
	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/api/ui"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/service"
)

// smallHistory is a node with 1 MiB of history. HTTP, the commands and the console use a token
// that may only write below app/.
type smallHistory struct {
	*apitest.Server
	t     *testing.T
	local *apitest.Local
	// header has the token for the API and for the console.
	header []string
	// now is the time of the next writes.
	now time.Time
}

func startSmallHistory(t *testing.T) *smallHistory {
	t.Helper()
	l := apitest.NewLocalWithHistory(t, history.Limits{MinBytes: 1 << 20, ShortLived: []string{"app/vault/secret/"}})
	console := func(s *service.Service) api.Frontend { return ui.New(s).Frontend() }
	cfg := apitest.Config{Service: service.Config{ACL: true}, Frontends: []apitest.Frontend{console}}
	n := &smallHistory{Server: apitest.Start(t, cfg, l, nil), t: t, local: l, now: time.Now().Add(-100 * time.Hour)}
	l.Wall = func() time.Time { return n.now }
	t.Setenv("KONSUL_HTTP_ADDR", n.URL)
	n.useToken(`{"keys":{"app/":"write"}}`)
	// The history must begin after the step of the clock.
	n.set("", "app/first")
	n.Delete("/kv/app/first", n.header...).Want(200)
	l.DropHistory()
	return n
}

func (n *smallHistory) useToken(rules string) {
	secret, _ := n.local.Token(n.t, rules, 0)
	n.t.Setenv("KONSUL_TOKEN", secret)
	signIn := n.Post("/ui/sign-in", "secret="+url.QueryEscape(secret), "X-Konsul-Form", "page").Want(200)
	cookie, _, _ := strings.Cut(signIn.Header.Get("Set-Cookie"), ";")
	n.header = []string{"X-Konsul-Token", secret, "Cookie", cookie}
}

// set gives keys one value, two hours after the previous write, and returns the index.
func (n *smallHistory) set(value string, keys ...string) uint64 {
	n.now = n.now.Add(2 * time.Hour)
	var ops []string
	for _, key := range keys {
		ops = append(ops, fmt.Sprintf(`{"op":"set","key":%q,"value":%q}`, key, value))
	}
	return n.commit("make-it-"+value, ops...)
}

func (n *smallHistory) commit(message string, ops ...string) uint64 {
	txn := fmt.Sprintf(`{"then":[%s],"message":%q}`, strings.Join(ops, ","), message)
	return n.Post("/txn", txn, n.header...).Want(200).Index()
}

// flood writes count values of 8 KiB, and applies the limit of the history.
func (n *smallHistory) flood(count int, key func(i int) string) {
	value := make([]byte, 8<<10)
	for i := range count {
		n.now = n.now.Add(time.Second)
		rand.Read(value)
		n.Put("/kv/"+key(i), string(value), n.header...).Want(200)
		if i%20 == 0 {
			n.local.RaiseWatermark(n.t)
		}
	}
	n.local.RaiseWatermark(n.t)
	require.NoError(n.t, n.local.DB.History().Purge(n.t.Context()))
}

func busyKey(int) string { return "app/busy" }

func newKey(i int) string { return fmt.Sprint("app/data/", i) }

// read returns the body of a GET request whose target is the concatenation of parts.
func (n *smallHistory) read(status int, parts ...any) string {
	n.t.Helper()
	return n.text(status, n.Get(fmt.Sprint(parts...), n.header...))
}

// submit is like read for a form of the console.
func (n *smallHistory) submit(status int, form string, parts ...any) string {
	n.t.Helper()
	return n.text(status,
		n.Do(http.MethodPost, fmt.Sprint(parts...), form, append([]string{"X-Konsul-Form", "page"}, n.header...)...))
}

func (n *smallHistory) text(status int, r *apitest.Response) string {
	n.t.Helper()
	require.Equal(n.t, status, r.Status, "%s", r.Body)
	return html.UnescapeString(string(r.Body))
}

func (n *smallHistory) health() (h wire.Health) {
	n.useToken(`{"cluster":"read"}`)
	require.NoError(n.t, json.Unmarshal([]byte(n.read(200, "/health")), &h))
	return h
}

func undoOf(index uint64) string {
	return fmt.Sprint("kv undo ", index)
}

func TestTheCommandsShowAndUndoQuietChangesBesideABusyKey(t *testing.T) {
	n := startSmallHistory(t)
	good := n.set("good", "app/db", "app/gone")
	n.now = n.now.Add(2 * time.Hour)
	n.flood(100, busyKey)
	bad := n.commit("make-it-bad", `{"op":"set","key":"app/db","value":"bad"}`)
	n.Delete("/kv/app/gone", n.header...).Want(200)
	n.flood(300, busyKey)

	changes := n.read(200, "/changes?prefix=app/&limit=1000")
	require.Regexp(t, `make-it-bad.*make-it-good.*"incomplete":true`, changes)
	require.NotContains(t, changes, "before_history")
	log := exits(t, fmt.Sprint("kv log app/ --diff --limit 1000 --at ", bad+1), 0, "such as those of busy keys")
	require.Contains(t, log, "make-it-bad\nupdated app/db\n  -good\n  +bad\n")
	require.Contains(t, log, "deleted app/gone\n  -good\n")
	require.NotContains(t, log, "no longer has")
	require.Regexp(t, `(?s)make-it-bad.*make-it-good`, exits(t, "kv log --key app/db", 0, ""))
	require.Regexp(t, `(?s)deleted.*make-it-good`, exits(t, "kv log --key app/gone", 0, ""))
	exits(t, "kv log --key app/busy --limit 1000", 0, "may lack changes")
	require.Regexp(t, `(?s)make-it-bad.*-good.*\+bad`, exits(t, fmt.Sprint("kv show ", bad), 0, "revert this change"))
	require.Contains(t, exits(t, fmt.Sprint("kv show ", bad+1), 0, "revert this change"), "-good")
	exits(t, fmt.Sprint("kv show ", bad+5), 1, "no longer has")

	oldest := n.Get(fmt.Sprint("/kv?prefix=app/&at=", good), n.header...).Want(410).Object()["oldest_index"]
	for _, line := range []string{
		"kv rollback --prefix app/ --dry-run --to ", "kv list app/ --at ", "kv diff app/ --from ",
	} {
		refusal := exits(t, fmt.Sprint(line, good), 1, "the oldest index that works")
		require.Contains(t, refusal, fmt.Sprint(" is ", oldest))
		require.NotRegexp(t, "restore|backup", refusal)
		exits(t, fmt.Sprint(line, oldest), 0, "")
	}
	exits(t, undoOf(bad), 0, "1 reverted")
	exits(t, "kv get app/db", 0, "good")

	health := n.health()
	reach := health.Persistence.History
	require.Greater(t, reach.OldestIndex, bad)
	require.Less(t, reach.QuietOldestIndex, good)
	require.Greater(t, reach.QuietSeconds, reach.Seconds)
	require.False(t, reach.Shortened)
	require.Empty(t, health.Warnings)
}

func TestARollbackOfOneKeyIgnoresABusyKeyWithALongerName(t *testing.T) {
	n := startSmallHistory(t)
	n.set("good", "app/bus")
	then := n.now.Add(time.Minute).UTC().Format(time.RFC3339)
	n.now = n.now.Add(2 * time.Hour)
	n.flood(300, busyKey)
	n.Delete("/kv/app/bus", n.header...).Want(200)
	exits(t, "kv rollback --key app/bus --to "+then, 0, "1 key restored")
}

func TestTheConsoleShowsAndUndoesQuietChangesBesideABusyKey(t *testing.T) {
	n := startSmallHistory(t)
	n.set("good", "app/a", "app/db")
	n.flood(100, busyKey)
	bad := n.set("bad", "app/a", "app/db")
	then := n.now.Add(time.Minute).UTC().Format(time.RFC3339)
	n.flood(300, busyKey)
	n.set("new", "app/later")

	for _, query := range []string{"", fmt.Sprint("?at=", bad), "?at=" + then} {
		page := n.read(200, "/ui/activity", query)
		require.Contains(t, page, fmt.Sprintf(`index=%d">Undo`, bad), query)
		require.Regexp(t, "(?s)make-it-bad.*such as those of busy keys.*rarely written keys go back", page)
		require.Equal(t, query == "", strings.Contains(page, "make-it-new"), query)
	}
	require.Contains(t, n.read(200, "/ui/keys/key?key=app/db&at=", then), "bad</pre>")
	require.Regexp(t, fmt.Sprintf(`(?s)make-it-bad.*change\?index=%d&`, bad), n.read(200, "/ui/keys?prefix=app/db"))
	require.Contains(t, n.read(410, "/ui/keys?prefix=app/&at=", bad), "For this request it begins at index")

	// The token may not write the common prefix of the keys.
	n.useToken(`{"keys":{"app/a":"write","app/db":"write","app/busy":"read"}}`)
	require.Regexp(t, "(?s)good.*Undo this change", n.read(200, "/ui/activity/change?values=shown&index=", bad))
	require.Contains(t, n.submit(200, "", "/ui/activity/undo?index=", bad), "Keys changed back: 2")
	exits(t, "kv get app/db", 0, "good")
}

func TestTheConsoleBringsBackTheOldestVersionOfABusyKey(t *testing.T) {
	n := startSmallHistory(t)
	n.set("good", "app/busy")
	bad := n.set("bad", "app/busy")
	n.flood(300, busyKey)
	page := n.read(200, "/ui/keys/history?key=app/busy&at=", bad)
	forms := regexp.MustCompile(`action="(keys/revert[^"]*)"`).FindAllStringSubmatch(page, -1)
	require.Len(t, forms, 2)
	n.submit(200, "", "/ui/"+forms[1][1])
	require.Equal(t, "good", exits(t, "kv get app/busy", 0, ""))
}

func TestAChangeThatHasLostAKeyOffersAPartialUndo(t *testing.T) {
	n := startSmallHistory(t)
	n.set("good", "app/conf/a", "app/conf/b")
	n.now = n.now.Add(2 * time.Hour)
	n.flood(200, busyKey)
	busy := func() string { return fmt.Sprintf(`{"op":"set","key":"app/busy","value":%q}`, randomValue(8<<10)) }
	a := n.commit("", `{"op":"set","key":"app/conf/a","value":"bad"}`, busy())
	b := n.commit("", `{"op":"set","key":"app/conf/b","value":"bad"}`, busy())
	n.flood(300, busyKey)
	require.Contains(t, exits(t, fmt.Sprint("kv show ", a), 0, "has lost the other keys"), "+bad")

	exits(t, undoOf(a), 1, "--partial undoes these")
	exits(t, undoOf(a)+" --partial", 0, "partly undone: 0 keys restored, 1 reverted")

	page := n.read(200, "/ui/activity/change?index=", b)
	require.Contains(t, page, "Allow a partial undo")
	form := "/ui/" + regexp.MustCompile(`activity/undo[^"]*`).FindString(page)
	require.Contains(t, n.submit(410, "", form), "partial undo")
	exits(t, "kv get app/conf/b", 0, "bad")
	n.submit(200, "partial=on", form)
	exits(t, "kv get app/conf/b", 0, "good")
}

func TestTheHealthWarnsWhenQuietChangesAreLost(t *testing.T) {
	n := startSmallHistory(t)
	for i := range 30 {
		n.now = n.now.Add(2 * time.Hour)
		n.flood(10, func(j int) string { return newKey(10*i + j) })
	}
	health := n.health()
	require.True(t, health.Persistence.History.Shortened)
	require.Contains(t, strings.Join(health.Warnings, "\n"), "persistence.history_share")
	require.Contains(t, n.read(200, "/ui/"), "persistence.history_share")
	require.NotContains(t, n.read(200, "/health"), "app/data/")
	n.useToken(`{"cluster":"read","keys":{"app/":"read"}}`)
	require.Regexp(t, `those by .+ with the prefix "app/data/"`, n.read(200, "/ui/"))
}

func TestADeletionHasAWorkingUndoOrAWarning(t *testing.T) {
	n := startSmallHistory(t)
	n.set("", "app/vault/secret/a")
	require.NotContains(t, exits(t, "kv delete app/vault/ --prefix --yes", 0, "cannot be undone"), "undo: ")

	n.flood(150, newKey) // more than the limit
	n.Delete("/kv?prefix=ap&dry_run=true", n.header...).Want(403)
	_, undo, _ := strings.Cut(exits(t, "kv delete app/data/ --prefix --yes", 0, "undo: "), "undo: konsul ")
	n.flood(200, busyKey)
	exits(t, undo, 0, "150 keys restored")

	n.flood(500, newKey)
	const form = "/ui/keys/delete-folder?prefix=app/data/"
	require.Contains(t, n.submit(409, "confirm=app/data/", form), "cannot be undone")
	out := exits(t, "kv delete app/data/ --prefix --yes", 0, "cannot be undone")
	require.Contains(t, out, "500 keys are deleted")
	require.NotContains(t, out, "undo: ")

	n.flood(500, newKey)
	require.Equal(t, "The folder is deleted.", n.submit(200, "confirm=app/data/&without_undo=on", form))
	n.read(404, "/kv/app/data/0")
}
