package main

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/api/apitest"
	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/postmethod"
	"github.com/neogan74/konsul/internal/testkit"
)

// editTest is a node, and a directory for the temporary files of kv edit.
type editTest struct {
	*testing.T
	node   *apitest.Server
	client *client.Client
	tmp    string
}

func newEditTest(t *testing.T) *editTest {
	t.Helper()
	s, _ := apitest.StartLocal(t)
	c, err := client.New(client.Config{Addresses: []string{s.URL}})
	require.NoError(t, err)
	e := &editTest{t, s, c, filepath.Join(t.TempDir(), "it's $TMP")}
	require.NoError(t, os.Mkdir(e.tmp, 0o700))
	t.Setenv("KONSUL_HTTP_ADDR", s.URL)
	t.Setenv("TMPDIR", e.tmp)
	t.Setenv("EDITOR", "false")
	return e
}

func (e *editTest) put(key, value string) { e.node.Put("/kv/"+key, value).Want(200) }

func (e *editTest) lock(key string) {
	e.put(key+"?acquire="+e.node.Post("/sessions", "").Want(201).String("id"), "holder")
}

func (e *editTest) has(key, want string) client.Entry {
	e.Helper()
	entry, err := e.client.Get(e.Context(), key)
	require.NoError(e, err)
	require.Equal(e, want, string(entry.Value))
	return entry
}

// editor sets a script as the editor. $1 is the file.
func (e *editTest) editor(script string) {
	e.Setenv("SCRIPT", script)
	e.Setenv("VISUAL", `sh -c "$SCRIPT" editor`)
}

// saves sets an editor that saves a text.
func (e *editTest) saves(text string) {
	e.Setenv("TEXT", text)
	e.editor(`printf %s "$TEXT" >"$1"`)
}

func (e *editTest) leftNothing() {
	e.Helper()
	files, err := os.ReadDir(e.tmp)
	require.NoError(e, err)
	require.Empty(e, files)
}

// kept checks and removes the file that an output names.
func (e *editTest) kept(output, want string) {
	e.Helper()
	_, rest, found := strings.Cut(output, "your edit is kept in ")
	require.True(e, found, output)
	file := rest[:strings.IndexAny(rest, ",\n")]
	text, err := os.ReadFile(file)
	require.NoError(e, err)
	require.Equal(e, want, string(text))
	require.NoError(e, os.RemoveAll(filepath.Dir(file)))
	e.leftNothing()
}

// editDialog is a kv edit on a terminal.
type editDialog struct {
	*testing.T
	keyboard io.Writer
	screen   *testkit.Log
	ended    chan int
	seen     int
}

func (e *editTest) begin(args ...string) *editDialog {
	keyboard, tty := terminal(e.T)
	d := &editDialog{T: e.T, keyboard: keyboard, screen: &testkit.Log{}, ended: make(chan int, 1)}
	p := program{stdin: tty, stdout: d.screen, stderr: d.screen}
	args = append([]string{"kv", "edit", "--show-stored"}, args...) // the screen is no terminal
	go func() { d.ended <- run(e.Context(), args, p, func() {}) }()
	return d
}

// question waits for the next question, and returns the output since the last one.
func (d *editDialog) question() string {
	d.Helper()
	testkit.Until(d, "a question", func() bool { return strings.HasSuffix(d.screen.String()[d.seen:], "discard: ") })
	text := d.screen.String()[d.seen:]
	d.seen += len(text)
	return text
}

func (d *editDialog) types(line string) { fmt.Fprintln(d.keyboard, line) }

func (d *editDialog) exits(code int) string {
	d.Helper()
	testkit.Until(d, "the end", func() bool { return len(d.ended) > 0 })
	require.Equal(d, code, <-d.ended, d.screen)
	return d.screen.String()
}

func TestEditKeepsTheMetadataAndCanBeUndone(t *testing.T) {
	e := newEditTest(t)
	e.put("db/my.conf?flags=7&ttl=1h", "secret\npool 5\n")
	e.editor(`stat -c '%a' "$1" "${1%/*}"; echo "${1##*/}"; sed -i s/5/9/ "$1"`)
	out := exits(t, "kv edit db/my.conf --yes -m more", 0, "600\n700\nkey-my.conf\n")
	require.NotContains(t, out, "secret\n")
	entry := e.has("db/my.conf", "secret\npool 9\n")
	require.EqualValues(t, 7, entry.Flags)
	require.InDelta(t, time.Hour, entry.ExpiresIn, float64(30*time.Minute))
	require.Equal(t, "more", e.node.LastMessage())
	e.leftNothing()

	_, undo, _ := strings.Cut(out, "undo: konsul ")
	exits(t, undo+" --yes", 0, "")
	e.has("db/my.conf", "secret\npool 5\n")

	t.Setenv("VISUAL", "")
	t.Setenv("EDITOR", "sed -i 's/pool 5/pool 6/'")
	exits(t, "kv edit db/my.conf --yes --show-stored", 0, "-pool 5\n  +pool 6\n")
	e.editor(`echo noise; echo new >"$1"`)
	o := execute(t, "", "kv", "edit", "new", "--yes", "--json")
	require.JSONEq(t, fmt.Sprintf(`{"key":"new","written":true,"modify_index":%d,"undo":"konsul kv undo %[1]d"}`,
		e.has("new", "new").ModifyIndex), o.stdout)
}

func TestEditRevertsWhatEditorsChangeUnasked(t *testing.T) {
	e := newEditTest(t)
	for _, c := range []struct{ old, saved, want, flag string }{
		{"a", "b\n", "b", ""},
		{"a", "\ufeffb\r\n", "b", ""},
		{"a", "b\r\n", "b\r\n", "--raw"},
		{"a\n", "b\r\nc\r\n", "b\nc\n", ""},
		{"a\n", "b", "b", ""},
		{"a\r\nb", "a\nb\r\nc\n", "a\r\nb\r\nc", ""},
		{"\ufeffa\r\nb\n", "\ufeffa\r\nc\n", "\ufeffa\r\nc\n", ""},
		{"", "a\n", "a", ""},
		{"", "a\nb\n", "a\nb\n", ""},
		{"a", "", "", ""},
		{"\x00", "\xff\n", "\xff\n", "--raw"},
	} {
		e.put("k", c.old)
		e.saves(c.saved)
		exits(t, "kv edit k --yes "+c.flag, 0, "k is set")
		e.has("k", c.want)
	}
	e.put("k", "a")
	index := e.has("k", "a").ModifyIndex
	e.saves("a\n")
	exits(t, "kv edit k --yes", 0, "nothing is written")
	require.Equal(t, index, e.has("k", "a").ModifyIndex)
	e.editor("true")
	exits(t, "kv edit missing --yes", 0, "nothing is written")
	e.node.Get("/kv/missing").Want(404)
	e.leftNothing()
}

func TestEditRefusesBeforeTheEditorOpens(t *testing.T) {
	e := newEditTest(t)
	e.editor(`touch "$TMPDIR/opened"`)
	e.put("binary", "\x00")
	e.lock("lock")
	exits(t, "kv edit k", 2, "--yes")
	exits(t, "kv edit binary --yes", 2, "--raw")
	exits(t, "kv edit lock --yes", 1, "locked by session")
	e.leftNothing()
}

func TestAFailureKeepsOnlyAFileThatHasAnEdit(t *testing.T) {
	e := newEditTest(t)
	const old = "a: 1\nb: 2\n"
	e.put("data", old)
	// The editor is a child of this process, which is the command.
	const terminate = "kill -TERM $PPID; exec sleep 600"
	for script, text := range map[string]string{"exit 3": "exit status 3", terminate: "signal", `rm "$1"`: "no such"} {
		e.editor(script)
		require.NotContains(t, exits(t, "kv edit data --yes", 1, text), "kept")
		e.leftNothing()
	}
	for script, want := range map[string]string{
		`echo c: 3 >"$1"; exit 3`:       "c: 3\n",
		`echo c: 3 >"$1"; ` + terminate: "c: 3\n",
		`echo c: 3 >"$1.save"; exit 1`:  old,
	} {
		e.editor(script)
		e.kept(exits(t, "kv edit data --yes", 1, ""), want)
	}
	e.editor(`truncate -s 600000 "$1"`)
	e.kept(exits(t, "kv edit data --yes", 2, "more than"), old+strings.Repeat("\x00", 600000-len(old)))
	e.saves("a:1\n")
	e.kept(exits(t, "kv edit data --yes", 2, "--no-verify"), "a:1\n")
	e.has("data", old)
	exits(t, "kv edit data --yes --no-verify", 0, "")
	e.has("data", "a:1\n")
}

func TestEditAsksAboutAValueThatDoesNotParse(t *testing.T) {
	e := newEditTest(t)
	e.put("data", "a: 1\n")
	e.editor(`echo 'b: [' >>"$1"`)
	d := e.begin("data")
	require.Regexp(t, `(?s)\+b: \[.*does not parse as YAML: line 2`, d.question())
	d.types("yes") // not enough
	d.question()
	e.editor(`echo ' 2]' >>"$1"`)
	d.types("edit")
	require.Contains(t, d.question(), "Continue?")
	d.types("yes")
	d.exits(0)
	e.has("data", "a: 1\nb: [\n 2]\n")

	e.saves("[\n")
	for _, c := range []struct {
		answer string
		code   int
	}{{"no", 1}, {"\x04", 1}, {"discard", 1}, {"anyway", 0}} {
		e.has("data", "a: 1\nb: [\n 2]\n")
		d = e.begin("data")
		d.question()
		d.types(c.answer)
		out := d.exits(c.code)
		if c.answer == "no" || c.answer == "\x04" {
			e.kept(out, "[\n")
		}
		e.leftNothing()
	}
	e.has("data", "[\n")
}

func TestAConflictDoesNotLoseAnEdit(t *testing.T) {
	e := newEditTest(t)
	conflict := func(write func()) *editDialog {
		e.put("k", "a\nb\nc\n")
		e.saves("mine\nb\nc\n")
		d := e.begin("k")
		d.question()
		write()
		d.types("yes")
		return d
	}
	d := conflict(func() { e.put("k?flags=3", "a\nb\ntheirs\n") })
	require.Regexp(t, `(?s)\+theirs.*merged.*\+mine.*   theirs.*Continue\?`, d.question())
	e.editor(`echo d >>"$1"`)
	d.types("edit")
	d.question()
	d.types("yes")
	d.exits(0)
	require.EqualValues(t, 3, e.has("k", "mine\nb\ntheirs\nd\n").Flags)

	d = conflict(func() { e.put("k", "theirs\nb\nc\n") })
	require.Regexp(t, `(?s)-theirs.*\+mine.*overlap near line 1.*anyway`, d.question())
	d.types("no")
	e.kept(d.exits(1), "mine\nb\nc\n")
	e.has("k", "theirs\nb\nc\n")

	d = conflict(func() { e.node.Delete("/kv/k").Want(200) })
	require.Contains(t, d.question(), "was deleted")
	d.types("anyway")
	d.exits(0)
	e.has("k", "mine\nb\nc\n")

	require.Contains(t, conflict(func() { e.put("k", "mine\nb\nc\n") }).exits(0), "nothing is written")
	require.Contains(t, conflict(func() { e.put("k", "a\nb\nc\n") }).exits(0), "k is set")
	e.kept(conflict(func() { e.lock("k") }).exits(1), "mine\nb\nc\n")
}

func TestWithYesAnEditIsMergedButReplacesNothing(t *testing.T) {
	e := newEditTest(t)
	for _, c := range []struct {
		theirs, want string
		code         int
	}{{"a\nb\ntheirs\n", "mine\nb\ntheirs\n", 0}, {"theirs\nb\nc\n", "theirs\nb\nc\n", 1}} {
		e.put("k", "a\nb\nc\n")
		e.editor(`sed -i s/a/mine/ "$1"; echo saved; read line`)
		d := e.begin("k", "--yes")
		testkit.Until(t, "the editor", func() bool { return strings.Contains(d.screen.String(), "saved") })
		e.put("k", c.theirs)
		d.types("")
		if out := d.exits(c.code); c.code != 0 {
			e.kept(out, "mine\nb\nc\n")
		}
		e.has("k", c.want)
		e.leftNothing()
	}
}

func TestAnEditIsKeptIfTheNodeRefusesTheWrite(t *testing.T) {
	e := newEditTest(t)
	e.saves("mine")
	for code, c := range map[string]struct {
		status int
		text   string
	}{"cas_conflict": {409, "keeps changing"}, "forbidden": {403, "refused"}} {
		var reads atomic.Int32
		var query atomic.Pointer[string]
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.Header().Set("Content-Type", "application/json")
			r = postmethod.Decode(r)
			if r.Method == http.MethodGet {
				left := "0s" // the key is about to expire
				if reads.Add(1) == 1 {
					left = "1h"
				}
				fmt.Fprintf(w, `{"key":"k","value":"v","modify_index":9,"expires_in":%q}`, left)
				return
			}
			query.Store(&r.URL.RawQuery)
			w.WriteHeader(c.status)
			fmt.Fprintf(w, `{"error":"refused","code":%q}`, code)
		}))
		t.Cleanup(node.Close)
		e.kept(exits(t, "kv edit k --yes --http-addr "+node.URL, 1, c.text), "mine")
		require.Subset(t, strings.Split(*query.Load(), "&"), []string{"cas=9", "ttl=100ms"})
	}
}
