package main

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/internal/persistence/history"
	"github.com/neogan74/konsul/internal/testkit"
)

// month is a node without tokens, whose programs state no names.
type month struct {
	*apitest.Server
	session  string
	settings map[string]string
}

func randomValue(size int) string {
	var text strings.Builder
	for text.Len() < size {
		text.WriteString(rand.Text())
	}
	return text.String()
}

func randomUUID() string {
	b := make([]byte, 16)
	rand.Read(b)
	return fmt.Sprintf("%x-%x-%x-%x-%x", b[:4], b[4:6], b[6:8], b[8:10], b[10:])
}

// runPrograms makes the noise of half an hour.
func (m *month) runPrograms() {
	m.Put("/kv/app/leader?acquire="+m.session, rand.Text()).Want(200)
	m.Put("/kv/app/leader?release="+m.session, "").Want(200)
	m.Put("/kv/app/state", randomValue(8000)).Want(200)
	for range 3 {
		m.Put("/kv/vault/logical/"+randomUUID()+"/"+rand.Text(), randomValue(200)).Want(200)
		ulid := rand.Text()
		pod := "web-" + strings.ToLower(rand.Text()[:5])
		for _, item := range []string{"jobs/" + randomUUID(), "mail/" + ulid, "pods/" + pod} {
			m.Put("/kv/"+item, randomValue(200)).Want(200)
			m.Delete("/kv/" + item).Want(200)
		}
	}
	m.writeSettings()
}

func (m *month) writeSettings() uint64 {
	body, _ := json.Marshal(map[string]any{"items": m.settings})
	return m.Post("/batch/set", string(body)).Want(200).Index()
}

// changeByHand makes one of several kinds of changes, and returns its index.
func (m *month) changeByHand(n int) uint64 {
	alice := []string{"X-Konsul-Author", "alice"}
	switch n % 6 {
	case 0: // beside busy keys, and with their author
		return m.Put("/kv/app/pool", fmt.Sprint(n)).Want(200).Index()
	case 1: // a commit that the job writes along with the other settings
		m.settings[fmt.Sprint("config/", n%5)] = randomValue(200)
		return m.writeSettings()
	case 2:
		return m.Put("/kv/jobs/paused", "true", alice...).Want(200).Index()
	case 3:
		return m.Delete("/kv/jobs/paused").Want(200).Index()
	case 4:
		return m.Put("/kv/app/leader", "nobody", alice...).Want(200).Index()
	}
	return m.Post("/add?key=app/pool&delta=5", "").Want(200).Index()
}

// changedLines returns the old and the new values of a change.
func changedLines(t *testing.T, index uint64) []string {
	t.Helper()
	lines := regexp.MustCompile(`(?m)^ +[-+].*`).FindAllString(exits(t, fmt.Sprint("kv show ", index), 0, ""), -1)
	require.NotEmpty(t, lines)
	return lines
}

func TestAMonthOfNoiseHidesNoChangeByHand(t *testing.T) {
	const stepsPerDay = 48
	days := testkit.Size(3, 30)
	l := apitest.NewLocalWithHistory(t, history.Limits{MinBytes: 1 << 20})
	now := time.Now()
	l.Wall = func() time.Time { return now }
	m := &month{Server: apitest.Start(t, apitest.Config{}, l, nil), settings: map[string]string{}}
	t.Setenv("KONSUL_HTTP_ADDR", m.URL)
	m.session = m.Post("/sessions", `{"ttl":"1h"}`).String("id")
	for i := range 5 {
		m.settings[fmt.Sprint("config/", i)] = randomValue(200)
	}
	pass := func(steps int) {
		for range steps {
			now = now.Add(24 * time.Hour / stepsPerDay)
			m.runPrograms()
		}
		m.Put("/kv/terraform/state", randomValue(300)).Want(200) // rare enough to be quiet
		l.RaiseWatermark(t)
		require.NoError(t, l.DB.History().Purge(t.Context()))
	}

	pass(stepsPerDay)
	var byHand []uint64
	differences := map[uint64][]string{}
	for n := range days * stepsPerDay / 6 {
		index := m.changeByHand(n)
		byHand = append(byHand, index)
		differences[index] = changedLines(t, index)
		pass(6)
		log := exits(t, "kv log", 0, fmt.Sprintf("change %d ", index))
		require.NotRegexp(t, "ed (vault/|mail/|pods/|app/state)", log)
		require.Regexp(t, "repeated writes by unnamed clients in .*vault/logical/", log)
	}
	for _, index := range byHand {
		m.Post(fmt.Sprint("/undo?dry_run=true&index=", index), "").Want(200)
		require.Equal(t, differences[index], changedLines(t, index))
	}
	report, err := l.DB.History().Report()
	require.NoError(t, err)
	require.Greater(t, report.Oldest, byHand[len(byHand)/2], "the history must have been full")
	require.Zero(t, report.QuietOldest)
}

func TestTheLogNamesNoiseOnlyIfItHidesSome(t *testing.T) {
	n := startSmallHistory(t)
	n.flood(10, busyKey)
	log := exits(t, "kv log", 0, "")
	require.Equal(t, 10, strings.Count(log, "ed app/busy"))
	require.NotContains(t, log+n.read(200, "/ui/activity"), "are hidden")

	n.flood(10, busyKey)
	log = exits(t, "kv log", 0, " in app/ are hidden")
	page := n.read(200, "/ui/activity")
	require.Contains(t, page, " in app/</bdi> are hidden")
	require.NotContains(t, log+page, "app/busy")
	require.NotContains(t, exits(t, "kv log --author other", 0, ""), "are hidden")

	n.flood(10, busyKey)
	exits(t, fmt.Sprint("kv log --since ", n.local.Published()-1), 0, "are hidden")
	n.useToken(`{"keys":{"app/other":"read"}}`)
	require.NotContains(t, exits(t, "kv log", 0, ""), "are hidden")
}

func TestAFilterShowsItsNewestChange(t *testing.T) {
	n := startSmallHistory(t)
	quiet := n.set("1", "app/db")
	n.flood(30, busyKey)
	newest := n.local.Published()
	author := n.Get("/kv/app/busy", n.header...).String("author")
	n.useToken(`{"keys":{"":"write"}}`)
	n.flood(30, func(int) string { return "other/busy" })

	indexes := func(pattern, text string) (found []string) {
		for _, match := range regexp.MustCompile(pattern).FindAllStringSubmatch(text, -1) {
			found = append(found, match[1])
		}
		return found
	}
	list := func(all ...uint64) []string { return strings.Fields(strings.Trim(fmt.Sprint(all), "[]")) }
	const inLog, inAPI, inConsole = `(?m)^change (\d+)`, `"index":(\d+)`, `id="change-(\d+)"`
	since := fmt.Sprint(quiet - 1)
	for _, c := range []struct {
		args, query string
		want        []string
	}{
		{"", "", list(quiet)},
		{"app/", "prefix=app/", list(newest, quiet)},
		{"app/busy", "prefix=app/busy", list(newest)},
		{"--author " + author, "author=" + author, list(newest, quiet)},
		{fmt.Sprint("app/ --at ", newest-1), fmt.Sprint("prefix=app/&after=", newest), list(newest-1, quiet)},
	} {
		log := exits(t, "kv log --since "+since+" "+c.args, 0, " in app/")
		require.Equal(t, c.want, indexes(inLog, log), c.args)
		require.Equal(t, c.want, indexes(inAPI, n.read(200, "/changes?condense=true&since=", since, "&", c.query)))
		require.Equal(t, c.want, indexes(inConsole, n.read(200, "/ui/activity?", c.query))[:len(c.want)], c.query)
	}
	require.Equal(t, list(newest), indexes(inAPI, n.read(200, "/changes?condense=true&key=app/busy&since=", since)))
	require.Equal(t, list(newest), indexes(inLog, exits(t, "kv log app/ -n 1", 0, "continue with --at")))

	// The only noise is shown, so the log has no note about it.
	log := exits(t, fmt.Sprint("kv log app/ --since ", newest-1), 0, "updated app/busy")
	require.NotContains(t, log, "are hidden")
}

func TestTheNoiseOfTheNewestChangeDisplacesNoQuietKey(t *testing.T) {
	n := startSmallHistory(t)
	keys := []string{"app/1", "app/2", "app/3", "app/4", "app/5", "app/6"}
	n.set("same", keys...)
	index := n.set("same", append(keys, "app/7")...)
	log := exits(t, fmt.Sprint("kv log app/ --since ", index-1), 0, "created app/7")
	require.NotContains(t, log, "app/1")
}

func TestLocksAndAdditionsHideNoChangeOfASetting(t *testing.T) {
	n := startSmallHistory(t)
	n.set("10", "app/db", "app/pool", "app/cert")
	n.useToken(`{"keys":{"app/":"write"},"sessions":"write"}`)
	session := n.Post("/sessions", `{"behavior":"delete"}`, n.header...).String("id")
	changes := map[string]uint64{
		"app/db":   n.Put("/kv/app/db?acquire="+session, "bad", n.header...).Want(200).Index(),
		"app/pool": n.Post("/add?key=app/pool&delta=90", "", n.header...).Want(200).Index(),
		"app/cert": n.Put("/kv/app/cert?acquire="+session, "10", n.header...).Want(200).Index(),
	}
	n.Delete("/sessions/"+session, n.header...).Want(200)
	n.flood(300, func(int) string { return "app/cache?ttl=1h" })
	log := exits(t, "kv log", 0, "deleted app/cert")
	for key, index := range changes {
		require.Contains(t, log, "updated "+key)
		require.Equal(t, "10", exits(t, fmt.Sprint("kv get ", key, " --at ", index-1), 0, ""))
	}
}
