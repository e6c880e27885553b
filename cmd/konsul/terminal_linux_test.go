package main

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sys/unix"

	"github.com/neogan74/konsul/internal/postmethod"
	"github.com/neogan74/konsul/internal/security/encryption"
	"github.com/neogan74/konsul/internal/testkit"
)

// terminal returns a pseudo terminal. What is written to keyboard is the input of tty.
func terminal(t *testing.T) (keyboard io.ReadWriter, tty *os.File) {
	t.Helper()
	master, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { master.Close() })
	require.NoError(t, unix.IoctlSetPointerInt(int(master.Fd()), unix.TIOCSPTLCK, 0))
	n, err := unix.IoctlGetInt(int(master.Fd()), unix.TIOCGPTN)
	require.NoError(t, err)
	tty, err = os.OpenFile(fmt.Sprint("/dev/pts/", n), os.O_RDWR|unix.O_NOCTTY, 0)
	require.NoError(t, err)
	t.Cleanup(func() { tty.Close() })
	return master, tty
}

// The time until the question is answered does not count for the timeout of the cluster.
func TestResetCanBeThoughtAbout(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	n := start(t, nil, "--node-id=n1", "--data-dir="+dir)
	cluster := n.status().ClusterID
	n.stop()
	left := make(chan struct{}, 1)
	others := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		if postmethod.Decode(r).Method == http.MethodDelete && r.URL.Path == "/cluster/leave/n1" {
			left <- struct{}{}
			fmt.Fprint(w, `{"message":"node left","node_id":"n1"}`)
			return
		}
		fmt.Fprintf(w, `{"cluster_id":%q,"node_id":"n2","state":"leader","leader_id":"n2","has_state":true}`, cluster)
	}))
	defer others.Close()
	keyboard, tty := terminal(t)
	const timeout = 5 * time.Second
	out, ended := &testkit.Log{}, make(chan int, 1)
	args := []string{
		"cluster", "reset", "--data-dir=" + dir, "--http-addr=" + others.URL, "--timeout=" + timeout.String(),
	}
	go func() { ended <- run(t.Context(), args, program{stdin: tty, stdout: out, stderr: out}, func() {}) }()
	testkit.Until(t, "the prompt", func() bool { return strings.Contains(out.String(), "Continue?") })
	time.Sleep(timeout + timeout/5) // longer than the timeout
	require.Empty(t, left, "it did not wait for the answer")
	fmt.Fprintln(keyboard, "yes")
	select {
	case code := <-ended:
		require.Zero(t, code, out)
	case <-time.After(testkit.Timeout):
		t.Fatal("it does not end")
	}
	require.Len(t, left, 1)
	moved, err := filepath.Glob(filepath.Join(dir, "damaged-*", "node-id"))
	require.NoError(t, err)
	require.Len(t, moved, 1)
}

// responding runs a command on a terminal and answers its question.
func responding(t *testing.T, response string, args ...string) (code int, output string) {
	t.Helper()
	return respondingAfter(t, func() {}, response, args...)
}

// respondingAfter is responding, and calls meanwhile while the command waits for the answer.
func respondingAfter(t *testing.T, meanwhile func(), response string, args ...string) (code int, output string) {
	t.Helper()
	keyboard, tty := terminal(t)
	out, ended := &testkit.Log{}, make(chan int, 1)
	go func() { ended <- run(t.Context(), args, program{stdin: tty, stdout: out, stderr: out}, func() {}) }()
	testkit.Until(t, "the prompt", func() bool { return strings.Contains(out.String(), "Continue?") })
	meanwhile()
	fmt.Fprintln(keyboard, response)
	select {
	case code = <-ended:
	case <-time.After(testkit.Timeout):
		t.Fatal("it does not end")
	}
	return code, out.String()
}

// A restore shows what it replaces, and does nothing without a yes.
func TestARestoreAsksOnATerminal(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	dir := t.TempDir()
	n := start(t, nil, "--data-dir="+dir+"/data", "--persistence-backup-dir="+dir+"/backups")
	defer n.stop()
	n.put("a", "saved")
	code, out, errs := command(t, nil, "backup", "save", dir+"/a.snap", "--http-addr", n.url)
	require.Zero(t, code, out+errs)
	n.put("a", "newer")
	n.put("b", "new")
	for _, c := range []struct {
		response string
		code     int
		value    string
	}{{"no", 1, "newer"}, {"yes", 0, "saved"}} {
		code, out := responding(t, c.response, "backup", "restore", dir+"/a.snap", "--http-addr", n.url)
		require.Equal(t, c.code, code, out)
		require.Regexp(t, "cluster +"+n.status().ClusterID+" +"+n.status().ClusterID+` \(this cluster\)\n`, out)
		require.Regexp(t, `\(\w+ ago\)\nkeys +2 +1\n`, out)
		require.Regexp(t, "(?s)Writes pause.*The history ends.*kv rollback.*kv apply", out)
		_, value, _ := command(t, nil, "kv", "get", "a", "--http-addr", n.url)
		require.Contains(t, value, c.value)
	}
}

// The node reads such a file twice: for the prompt, and for the restore.
func TestARestoreAsksAboutAFileThatOnlyTheNodeCanRead(t *testing.T) {
	t.Parallel()
	n, _ := encryptedNode(t)
	file := filepath.Join(t.TempDir(), "a.snap")
	n.konsul(0, "backup", "save", file)
	n.konsul(0, "backup", "save", "--on-node", "a.snap")
	for _, source := range [][]string{{file}, {"--on-node", "a.snap"}} {
		n.put("color", "green")
		n.put("size", "1")
		args := append([]string{"backup", "restore", "--http-addr", n.url}, source...)
		code, out := responding(t, "no", args...)
		require.Equal(t, 1, code, out)
		require.Regexp(t, `keys +2 +1\n`, out)
		require.Equal(t, "green", n.get("color"))
		code, out = responding(t, "yes", args...)
		require.Zero(t, code, out)
		require.Equal(t, "blue", n.get("color"))
	}
}

func TestAFirstPullAsksBeforeItPrunes(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"a": "1"})
	own := filepath.Join(p.dir, "app.py")
	require.NoError(t, os.Mkdir(p.dir, 0o700))
	require.NoError(t, os.WriteFile(own, nil, 0o600))

	code, out := responding(t, "no", p.args("pull", "--prune")...)
	require.Equal(t, 1, code, out)
	require.Contains(t, out, `already has "app.py"`)
	require.FileExists(t, own)
	code, out = responding(t, "yes", p.args("pull", "--prune")...)
	require.Zero(t, code, out)
	require.NoFileExists(t, own)

	keyboard, tty := terminal(t)
	fmt.Fprintln(keyboard, "no") // a later pull does not ask
	require.Zero(t, run(t.Context(), p.args("pull", "--prune"),
		program{stdin: tty, stdout: io.Discard, stderr: io.Discard}, func() {}))
}

func TestApplyOfAPullKeepsAWriteDuringItsPrompt(t *testing.T) {
	t.Parallel()
	p := newPullTest(t)
	p.put(files{"mine": "1", "theirs": "1", "old": "1"})
	p.kv("pull", 0)
	apply := func(code int, meanwhile files) {
		got, out := respondingAfter(t, func() { p.put(meanwhile) }, "yes", p.args("apply", "--prune")...)
		require.Equal(t, code, got, out)
	}
	p.edit(files{"mine": "2"})
	apply(0, files{"theirs": "2", "new": "1"})
	require.Equal(t, files{"mine": "2", "theirs": "2", "old": "1", "new": "1"}, p.stored("app/"))

	p.remove("old")
	apply(1, files{"newer": "1"})
	p.kv("apply", 0, "--prune")
	p.edit(files{"mine": "3"})
	apply(1, files{"mine": "bob"})
	p.kv("apply", 1, "--prune")
	require.Equal(t, files{"mine": "bob", "theirs": "2", "new": "1", "newer": "1"}, p.stored("app/"))
}

// Without a management token the cluster can only be managed again from a stopped node.
func TestDeletingTheLastManagementTokenAsks(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir())
	defer n.stop()
	own := []string{"--http-addr", n.url, "--token-file", firstToken(t, n)}
	tokens := func(args ...string) []string { return append(append([]string{"acl", "token"}, args...), own...) }
	code, _, errs := command(t, nil, tokens("create", "--id", "second", "--policy", "management")...)
	require.Zero(t, code, errs)
	_, list, _ := command(t, nil, tokens("list", "--json")...)
	var all struct{ Tokens []struct{ ID string } }
	require.NoError(t, json.Unmarshal([]byte(list), &all))
	require.Len(t, all.Tokens, 2)
	first := all.Tokens[0].ID // random ids are in hexadecimal
	code, _, errs = command(t, nil, tokens("delete", "second")...)
	require.Zero(t, code, errs)
	for _, c := range []struct {
		response string
		code     int
	}{{"no", 1}, {"yes", 0}} {
		code, out := responding(t, c.response, tokens("delete", first)...)
		require.Equal(t, c.code, code, out)
		require.Contains(t, out, "konsul acl bootstrap --reset")
	}
	code, _, errs = command(t, nil, tokens("list")...)
	require.Equal(t, 1, code, errs)
}

func TestADeletionAsksAndCanBeUndoneUntilTheHistoryIsDropped(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	audit := filepath.Join(t.TempDir(), "audit")
	n := start(t, nil, "--data-dir="+t.TempDir(), "--audit-file="+audit, "--persistence-badger-l0-tables=1")
	defer n.stop()
	words := func(line string) []string { return append(strings.Fields(line), "--http-addr", n.url) }
	script := func(want int, line string) string {
		code, out, errs := command(t, nil, words(line)...)
		require.Equal(t, want, code, out+errs)
		return out + errs
	}
	n.put("a/1", "one")
	n.put("a/2", "two")
	_, out := responding(t, "no", words("kv delete a/ --prefix")...)
	require.Contains(t, out, "This deletes 2 keys")
	_, out = responding(t, "yes", words("kv delete a/ --prefix")...)
	require.Regexp(t, `2 keys are deleted(\n  .* change \d+){2}\nundo`, out)
	_, undo, found := strings.Cut(out, "undo: konsul ")
	require.True(t, found, out)
	require.Contains(t, undo, "--http-addr "+n.url)
	var deletion uint64
	_, err := fmt.Sscanf(undo, "kv undo %d", &deletion)
	require.NoError(t, err)
	index := fmt.Sprint(deletion - 1)
	require.Equal(t, "a/1\na/2\n", script(0, "kv list --at "+index))
	require.Contains(t, script(0, "export --at "+index), `"a/2":"two"`)
	_, out = responding(t, "no", strings.Fields(undo)...)
	require.Contains(t, out, "would restore 2 keys")
	require.Empty(t, script(0, "kv list"))

	// A write during the question is kept.
	keyboard, tty := terminal(t)
	screen, ended := &testkit.Log{}, make(chan int, 1)
	go func() {
		ended <- run(t.Context(), strings.Fields(undo), program{stdin: tty, stdout: screen, stderr: screen}, func() {})
	}()
	testkit.Until(t, "the prompt", func() bool { return strings.Contains(screen.String(), "Continue?") })
	n.put("a/2", "new")
	fmt.Fprintln(keyboard, "yes")
	require.Equal(t, 1, <-ended)
	require.Contains(t, screen.String(), "the change is not undone")
	require.Equal(t, "a/2  new\n", script(0, "kv list --values"))
	n.put("a/3", "later")
	require.Contains(t, script(0, undo+" --partial"), "partly undone: 1 key restored")
	require.Equal(t, "a/1  one\na/2  new\na/3  later\n", script(0, "kv list --values"))

	require.Contains(t, script(2, "cluster compact --drop-history"), "--yes")
	script(0, "kv put twice 1")
	script(0, "kv put twice 2")
	require.Contains(t, script(2, "cluster compact --prefix a/"), "needs --drop-history")
	require.Contains(t, script(2, "cluster compact --drop-history --yes --prefix="), "is empty")
	require.Contains(t, script(1, "cluster compact --drop-history --yes --prefix \xff"), "not UTF-8")
	_, out = responding(t, "yes", words("cluster compact --drop-history --prefix a/2")...)
	require.Contains(t, out, `the keys with the prefix "a/2"`)
	require.Regexp(t, `removed \d+ changes`, out)
	require.Contains(t, script(0, "cluster compact --drop-history --yes --prefix /a/"), "nothing matched")
	require.Regexp(t, `not a wildcard; [^;]*$`, script(2, "cluster compact --drop-history --yes --prefix a/*"))
	require.Regexp(t, `event .*\ndropped the history of the prefix "a/2"`, script(0, "kv log a/2"))
	script(1, "kv get a/2 --at "+index)
	require.Contains(t, script(0, "kv get a/1 --at "+index), "one")
	require.Contains(t, script(0, "cluster compact --drop-history --yes"), " after")
	require.Contains(t, script(0, "kv log --key twice"), "before the history")
	require.Contains(t, script(1, undo), "lacks old values")
	testkit.Until(t, "the line in the audit log", func() bool {
		lines, _ := os.ReadFile(audit)
		return strings.Contains(string(lines), `"what":["drop_history"]`) &&
			strings.Contains(string(lines), `"what":["drop_history","a/2"]`)
	})
}

func TestApplyAsksAfterItHasShownTheDifference(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--node-id=n1", "--data-dir="+t.TempDir())
	source := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(source, "k"), []byte("v"), 0o600))
	apply := []string{"kv", "apply", "--prefix=app", source, "--http-addr=" + n.url}
	code, output := responding(t, "no", apply...)
	require.Equal(t, exitFailed, code, output)
	require.Contains(t, output, "created app/k\n  +v\n")
	code, output = responding(t, "yes", apply...)
	require.Zero(t, code, output)
	require.Contains(t, output, "1 key created")
}

// onScreen runs a command whose output is a terminal, and returns what the terminal has received.
func onScreen(t *testing.T, args ...string) string {
	t.Helper()
	screen, tty := terminal(t)
	go func() {
		defer tty.Close()
		run(t.Context(), args, program{stdin: strings.NewReader(""), stdout: tty, stderr: tty}, func() {})
	}()
	shown, _ := io.ReadAll(screen) // it ends with EIO
	return strings.ReplaceAll(string(shown), "\r\n", "\n")
}

func TestOnlyATerminalGetsControlCharactersEscaped(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir())
	addr := "--http-addr=" + n.url
	const binary = "ü\t\x1b]52;c;aWQ=\a\r\x9b\n\xe2\x82"
	n.put("binary", binary)
	require.Equal(t, "ü\t"+`\x1b]52;c;aWQ=\a\r\x9b`+"\n"+`\xe2\x82`, onScreen(t, "kv", "get", "binary", "--raw", addr))
	_, piped, _ := command(t, nil, "kv", "get", "binary", addr)
	require.Equal(t, binary, piped)

	// JSON allows these characters. The value is long, so that a write ends within a character.
	n.put("text", "\x7f\u009b\u202e"+strings.Repeat("€", 50_000))
	for _, line := range []string{"kv get text --json", "export"} {
		shown := onScreen(t, append(strings.Fields(line), addr)...)
		require.True(t, strings.Contains(shown, `\u007f\u009b\u202e`), line)
		require.Equal(t, 50_000, strings.Count(shown, "€"), line)
	}
}

func TestApplyShowsStoredValuesOnlyOnATerminalOrOnRequest(t *testing.T) {
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir())
	n.put("app/updated", "password")
	n.put("app/pruned", "password")
	source := filepath.Join(t.TempDir(), "app.yaml")
	require.NoError(t, os.WriteFile(source, []byte("updated: public\nunset:"), 0o600))
	apply := func(flags string) []string {
		return append([]string{"kv", "apply", "--prefix=app", "--prune", source, "--http-addr=" + n.url},
			strings.Fields(flags)...)
	}
	require.Equal(t, 2, strings.Count(onScreen(t, apply("--dry-run")...), "-password"))
	_, out, _ := command(t, nil, apply("--dry-run --show-stored")...)
	require.Equal(t, 2, strings.Count(out, "-password"))
	for _, flags := range []string{"--dry-run", "--dry-run --json", "--yes"} {
		_, out, errs := command(t, nil, apply(flags)...)
		require.NotContains(t, out+errs, "password")
		require.Contains(t, out, "public")
		require.Regexp(t, "omitted.*app/unset", out+errs)
	}
}

func TestAPlanIsNotWrittenToAnotherCluster(t *testing.T) {
	t.Parallel()
	source := t.TempDir()
	require.NoError(t, os.WriteFile(filepath.Join(source, "host"), []byte("v"), 0o600))
	for _, args := range [][]string{{"kv", "apply", source}, {"kv", "rollback", "--to=1"}} {
		address := newMovingAddress(t, filledNode(t, "old", 0))
		args = append(args, "--prefix=db/", "--http-addr="+address.URL)
		keyboard, tty := terminal(t)
		out, ended := &testkit.Log{}, make(chan int, 1)
		go func() { ended <- run(t.Context(), args, program{stdin: tty, stdout: out, stderr: out}, func() {}) }()
		testkit.Until(t, "the prompt", func() bool { return strings.Contains(out.String(), "Continue?") })
		address.moveTo(filledNode(t, "new", 10))
		fmt.Fprintln(keyboard, "yes")
		require.Equal(t, exitFailed, <-ended, out)
		require.Contains(t, out.String(), "another cluster")
	}
}

func TestTheQuestionsNameTheKeysAndTheirAuthors(t *testing.T) {
	m := newTeam(t)
	_, index := m.apply("pool: 0")
	for _, line := range []string{"kv undo " + index, "kv rollback --all --to 1", "kv delete --prefix db/"} {
		code, out := responding(t, "no", strings.Fields(line)...)
		require.Equal(t, exitFailed, code, out)
		question, _, asked := strings.Cut(out, "Continue?")
		require.True(t, asked, out)
		require.Contains(t, question, "db/pool")
		require.Contains(t, question, "by pipeline")
	}
	require.Equal(t, "db/pool\n", m.kv("alice", 0, "list"))
	code, out := responding(t, "yes", "kv", "undo", index)
	require.Zero(t, code, out)
	m.kv("alice", 3, "get db/pool")
}

func TestARotationAsksBeforeItEndsSessions(t *testing.T) {
	testkit.Long(t)
	t.Parallel()
	n := start(t, nil, "--data-dir="+t.TempDir(), "--acl-enabled",
		"--tls-cluster-key-file="+tempFile(t, encryption.NewKeyLine()))
	defer n.stop()
	admin := []string{"--http-addr", n.url, "--token-file", firstToken(t, n)}
	code, secret, errs := command(t, nil,
		append(strings.Fields("acl token create --id shop-1 --name shop --policy read-only"), admin...)...)
	require.Zero(t, code, errs)
	for _, c := range []struct {
		response string
		code     int // of a command with the old secret
		says     string
	}{
		{"no", 0, ""},
		{"yes", exitFailed, "the token is unknown"},
	} {
		_, out := responding(t, c.response, append(strings.Fields("acl token rotate shop-1"), admin...)...)
		require.Contains(t, out, "This ends all sessions and locks of the name shop.\nContinue?")
		code, _, errs = command(t, nil, "acl", "self", "--http-addr", n.url, "--token-file", tempFile(t, secret))
		require.Equal(t, c.code, code, errs)
		require.Contains(t, errs, c.says)
	}
}

func TestDeletingALoginRuleAsks(t *testing.T) {
	managedNode(t)
	const rule = "{issuer: 'https://issuer.example', audience: a, claims: {sub: s}, policies: [read-only]}"
	exitsWithInput(t, rule, "acl login-rule set ci -", 0, "")
	code, out := responding(t, "no", "acl", "login-rule", "delete", "ci")
	require.Equal(t, 1, code, out)
	exits(t, "acl login-rule list", 0, "Z by bootstrap")
	code, out = responding(t, "yes", "acl", "login-rule", "delete", "ci")
	require.Zero(t, code, out)
}
