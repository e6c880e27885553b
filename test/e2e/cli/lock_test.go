//go:build e2e && linux

package cli_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/internal/testkit"
	"github.com/neogan74/konsul/test/harness"
)

// lockTest tests the program with one real node.
type lockTest struct {
	testing.TB
	node   *harness.Node
	client *client.Client
	dir    string
	env    []string // further variables for the program
}

func newLockTest(t testing.TB) *lockTest {
	t.Helper()
	node := harness.Start(t, inMemory).Nodes[0]
	c, err := client.New(client.Config{Addresses: []string{node.HTTP}})
	require.NoError(t, err)
	return &lockTest{TB: t, node: node, client: c, dir: t.TempDir()}
}

// process is a run of the program that the test controls with signals and files.
type process struct {
	t      *lockTest
	cmd    *exec.Cmd
	stderr bytes.Buffer
	stdout bytes.Buffer
	done   chan struct{}
}

func (t *lockTest) start(args ...string) *process {
	t.Helper()
	p := &process{t: t, cmd: exec.Command(harness.Binary(t, harness.Plain), args...), done: make(chan struct{})}
	p.cmd.Env = append(append(os.Environ(), t.env...), "KONSUL_HTTP_ADDR="+t.node.HTTP)
	p.cmd.Dir, p.cmd.Stdout, p.cmd.Stderr, p.cmd.WaitDelay = t.dir, &p.stdout, &p.stderr, 5*time.Second
	if err := p.cmd.Start(); err != nil {
		t.Fatal(err)
	}
	go func() {
		defer close(p.done)
		p.cmd.Wait()
	}()
	t.Cleanup(func() {
		p.cmd.Process.Kill()
		<-p.done
	})
	return p
}

// exit waits for the end and compares the exit status.
func (p *process) exit(code int, says ...string) {
	p.t.Helper()
	select {
	case <-p.done:
	case <-time.After(testkit.Timeout):
		p.t.Fatalf("%v does not end: %s", p.cmd.Args[1:], p.stderr.String())
	}
	if got := p.cmd.ProcessState.ExitCode(); got != code {
		p.t.Errorf("%v: exit %d, want %d: %s", p.cmd.Args[1:], got, code, p.stderr.String())
	}
	for _, text := range says {
		if !strings.Contains(p.stderr.String(), text) {
			p.t.Errorf("%v: %q does not say %q", p.cmd.Args[1:], p.stderr.String(), text)
		}
	}
}

func (p *process) signal(s os.Signal) {
	p.t.Helper()
	if err := p.cmd.Process.Signal(s); err != nil {
		p.t.Fatal(err)
	}
}

// file waits until a file of the test has the text.
func (t *lockTest) file(name, text string) string {
	t.Helper()
	var got []byte
	testkit.Eventually(t, name+" to say "+text, func() (err error) {
		got, err = os.ReadFile(filepath.Join(t.dir, name))
		if err == nil && !strings.Contains(string(got), text) {
			err = fmt.Errorf("it says %q", got)
		}
		return err
	})
	return string(got)
}

func (t *lockTest) ctx() context.Context { return testkit.Context(t) }

// holder waits until the key is held and returns the session.
func (t *lockTest) holder(key string) string {
	t.Helper()
	var entry client.Entry
	testkit.Eventually(t, "a holder of "+key, func() (err error) {
		entry, err = t.client.Get(t.ctx(), key)
		if err == nil && entry.Session == "" {
			err = errors.New("nobody holds it")
		}
		return err
	})
	return entry.Session
}

func (t *lockTest) free(key string) {
	t.Helper()
	if entry, err := t.client.Get(t.ctx(), key); err != nil || entry.Session != "" {
		t.Errorf("%s: %+v, %v", key, entry, err)
	}
	if sessions, err := t.client.Sessions(t.ctx()); err != nil || len(sessions) != 0 {
		t.Errorf("left behind: %+v, %v", sessions, err)
	}
}

// The tests may inherit ignored signals, from nohup or a script's background job. The program does
// not inherit that if they have a handler.
func init() {
	for _, s := range []os.Signal{syscall.SIGHUP, syscall.SIGINT, syscall.SIGQUIT} {
		if signal.Ignored(s) {
			signal.Notify(make(chan os.Signal, 1), s)
		}
	}
}

// lockTTL is for tests that wait for a session to expire. Until then the renewals must be in time.
const lockTTL = 5 * time.Second

// TestLockCommand tests konsul lock with real nodes. Each test has its own, and counts its
// sessions.
func TestLockCommand(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]func(*lockTest){
		"the command's own status":   lockPassesOn,
		"the key's value":            lockKeepsValue,
		"two never at once":          lockExcludes,
		"signals":                    lockForwards,
		"a session destroyed":        lockIsLost,
		"a command that will not go": lockKills,
		"somebody else holds it":     lockWaits,
		"killed":                     lockIsKilled,
		"what the command leaves":    lockEndsTheRest,
		"processes that hide":        lockFindsAll,
		"hidden, and stopped":        lockFindsAllWhenStopped,
		"hidden, and killed":         lockFindsAllWhenKilled,
		"its guardian killed":        lockOutlivesItsGuardian,
		"orphans":                    lockReaps,
		"keep-alive":                 registerKeepsAlive,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			test(newLockTest(t))
		})
	}
}

func BenchmarkTheLockOfAKilledHolder(b *testing.B) { lockIsKilled(newLockTest(b)) }

func lockPassesOn(t *lockTest) {
	p := t.start("lock", "k", "--", "sh",
		"-c", `echo "$KONSUL_LOCK_KEY $KONSUL_LOCK_INDEX $KONSUL_LOCK_SESSION"; echo oops >&2; exit 7`)
	p.exit(7)
	entry, err := t.client.Get(t.ctx(), "k")
	out := strings.Fields(p.stdout.String())
	if err != nil || len(out) != 3 || out[0] != "k" || out[1] != strconv.FormatUint(entry.LockIndex, 10) ||
		out[2] == "" || p.stderr.String() != "oops\n" {
		t.Errorf("out %q, err %q, entry %+v, %v", out, p.stderr.String(), entry, err)
	}
	t.free("k")
	// The command gets the token of the environment, but not that of the flag.
	if err := os.WriteFile(filepath.Join(t.dir, "token"), []byte("secret"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.start("lock", "k", "--token-file", "token", "--", "sh", "-c", `test -z "$KONSUL_TOKEN$KONSUL_TOKEN_FILE"`).exit(0)
	t.env = []string{"KONSUL_TOKEN=secret", "KONSUL_TOKEN_FILE=token"}
	t.start("lock", "k", "--", "sh", "-c", `test "$KONSUL_TOKEN $KONSUL_TOKEN_FILE" = "secret token"`).exit(0)
	t.start("lock", "k", "--", "sh", "-c", "kill -KILL $$").exit(137)
	syscall.ForkLock.RLock() // a child of another test would keep the file open: "text file busy"
	err = os.WriteFile(filepath.Join(t.dir, "broken"), []byte{0}, 0o755)
	syscall.ForkLock.RUnlock()
	if err != nil {
		t.Fatal(err)
	}
	t.start("lock", "k", "--", "./broken").exit(126, "lock k: running ./broken: ", "exec format error")
	t.free("k")
}

// lockKeepsValue checks that a lock only changes the holder of an existing key.
func lockKeepsValue(t *lockTest) {
	for _, value := range []string{"in use", "\x00\xff", ""} {
		if _, err := t.client.Put(t.ctx(), "used", []byte(value), client.Flags(7)); err != nil {
			t.Fatal(err)
		}
		p := t.start("lock", "used", "--", "sh", "-c", `touch runs; while [ -e runs ]; do sleep 0.1; done`)
		t.file("runs", "")
		session, err := t.client.Session(t.ctx(), t.holder("used"))
		if err != nil || !strings.HasPrefix(session.Name, "konsul-lock-") ||
			!strings.HasSuffix(session.Name, "-"+strconv.Itoa(p.cmd.Process.Pid)) {
			t.Errorf("held by %+v, %v", session, err)
		}
		os.Remove(filepath.Join(t.dir, "runs"))
		p.exit(0)
		if entry, err := t.client.Get(t.ctx(), "used"); err != nil || string(entry.Value) != value || entry.Flags != 7 {
			t.Errorf("%q became %+v, %v", value, entry, err)
		}
	}
	for _, value := range []string{"given", ""} {
		t.start("lock", "used", "--value", value, "--json", "--", "true", "--json").exit(0)
		if entry, err := t.client.Get(t.ctx(), "used"); err != nil || string(entry.Value) != value {
			t.Errorf("--value %q: %+v, %v", value, entry, err)
		}
	}
	t.free("used")
}

// lockExcludes checks that only one of several commands runs at a time (else mkdir fails), and that
// the tokens grow.
func lockExcludes(t *lockTest) {
	const script = `mkdir inside || echo overlap >> faults; echo $KONSUL_LOCK_INDEX >> tokens; sleep 0.02; rmdir inside`
	var all sync.WaitGroup
	for range 4 {
		all.Go(func() {
			for range 3 {
				t.start("lock", "turns", "--", "sh", "-c", script).exit(0)
			}
		})
	}
	all.Wait()
	if faults, err := os.ReadFile(filepath.Join(t.dir, "faults")); err == nil {
		t.Errorf("two at once: %s", faults)
	}
	var tokens []int
	for line := range strings.Lines(t.file("tokens", "")) {
		n, _ := strconv.Atoi(strings.TrimSpace(line))
		tokens = append(tokens, n)
	}
	if len(tokens) != 12 || !slices.IsSorted(tokens) || len(slices.Compact(slices.Clone(tokens))) != 12 {
		t.Errorf("tokens %v", tokens)
	}
	t.free("turns")
}

func lockForwards(t *lockTest) {
	const script = `for s in HUP INT QUIT USR1 USR2; do trap "echo got $s >> log" $s; done
		trap "exit 5" TERM; echo ready >> log; while :; do sleep 0.1; done`
	p := t.start("lock", "sig", "--", "sh", "-c", script)
	t.file("log", "ready")
	for s, name := range map[os.Signal]string{
		syscall.SIGHUP:  "HUP",
		syscall.SIGINT:  "INT",
		syscall.SIGQUIT: "QUIT",
		syscall.SIGUSR1: "USR1",
		syscall.SIGUSR2: "USR2",
	} {
		p.signal(s)
		t.file("log", "got "+name)
	}
	p.signal(syscall.SIGTERM)
	p.exit(5)
	t.free("sig")
}

func lockIsLost(t *lockTest) {
	p := t.start("lock", "lost", "--ttl", "1h", "--lock-delay", "0s", "--", "sh",
		"-c", `trap "echo stopped >> log; exit 0" TERM; echo ready >> log; while :; do sleep 0.1; done`)
	t.file("log", "ready")
	if err := t.client.DestroySession(t.ctx(), t.holder("lost")); err != nil {
		t.Fatal(err)
	}
	p.exit(125, "lock lost", "the command was stopped")
	t.file("log", "stopped")
	t.free("lost")

	p = t.start("lock", "lost", "--ttl", "1h", "--lock-delay", "0s", "--", "sh", "-c", "touch runs; exec sleep 100")
	t.file("runs", "")
	if _, err := t.client.Delete(t.ctx(), "lost"); err != nil {
		t.Fatal(err)
	}
	p.exit(125, "its key was deleted")
}

// lockKills checks that a command that ignores SIGTERM gets SIGKILL, and its child processes, too.
func lockKills(t *lockTest) {
	p := t.start("lock", "deaf", "--ttl", "1h", "--lock-delay", "0s", "--kill-after", "200ms", "--", "sh", "-c",
		`trap "" TERM; sh -c 'echo $$ > child; while :; do sleep 0.1; done' & echo ready > log; while :; `+
			`do sleep 0.1; done`)
	t.file("log", "ready")
	child := strings.TrimSpace(t.file("child", "\n"))
	if err := t.client.DestroySession(t.ctx(), t.holder("deaf")); err != nil {
		t.Fatal(err)
	}
	p.exit(125)
	t.gone(child)
}

// gone waits until a process has ended.
func (t *lockTest) gone(pid string) {
	t.Helper()
	testkit.Eventually(t, "the end of the command", func() error {
		stat, err := os.ReadFile("/proc/" + pid + "/stat")
		if err == nil && !strings.Contains(string(stat), ") Z ") {
			return fmt.Errorf("it runs: %s", stat)
		}
		return nil
	})
}

func lockWaits(t *lockTest) {
	p := t.start("lock", "busy", "--", "sleep", "100")
	t.holder("busy")
	t.start("lock", "busy", "--wait", "0s", "--", "true").exit(1, "lock busy: the key is held by session",
		"or look up the holder with `konsul session get "+t.holder("busy")+"`")
	t.start("lock", "busy", "--wait", "2s", "--json", "--", "true").exit(1, `"code":"lock_held"`)
	waiting := t.start("lock", "busy", "--", "touch", "never")
	testkit.Eventually(t, "the session of the one that waits", func() error {
		if sessions, err := t.client.Sessions(t.ctx()); err != nil || len(sessions) != 2 {
			return fmt.Errorf("%+v, %w", sessions, err)
		}
		// It has the id of its session when it waits for the key. The other read is the holder's.
		if n, err := t.node.Metric(t.ctx(), "konsul_http_waiting"); err != nil || n != 2 {
			return fmt.Errorf("%v reads wait, %w", n, err)
		}
		return nil
	})
	waiting.signal(syscall.SIGUSR1) // does not end the wait
	waiting.signal(syscall.SIGINT)
	waiting.exit(130, "lock busy: interrupt while waiting")
	if _, err := os.Stat(filepath.Join(t.dir, "never")); err == nil {
		t.Error("the command was run")
	}
	p.signal(syscall.SIGTERM)
	p.exit(143)
	t.free("busy")
}

// lockIsKilled kills `konsul lock` with SIGKILL. The command must end, and the next one get the
// lock after the TTL, not before.
func lockIsKilled(t *lockTest) {
	started := time.Now()
	p := t.start("lock", "dead", "--ttl", lockTTL.String(), "--lock-delay", "0s", "--", "sh",
		"-c", `echo $$ > pid; exec sleep 100`)
	pid := strings.TrimSpace(t.file("pid", "\n"))
	t.holder("dead")
	p.signal(syscall.SIGKILL)
	killed := time.Now()
	p.exit(-1)
	t.gone(pid)
	t.start("lock", "dead", "--wait", "1m", "--", "true").exit(0)
	if took := time.Since(started); took < lockTTL {
		t.Errorf("free after %v, with a TTL of %v", took, lockTTL)
	}
	// The session is renewed after each third of its TTL, if the machine is not busy.
	testkit.AtLeast(t, "time from the kill to the next holder", time.Since(killed), lockTTL/2)
	t.free("dead")
}

func registerKeepsAlive(t *lockTest) {
	p := t.start("service", "register", "web", "--id", "web-1", "--address", "10.0.0.7", "--port", "80", "--ttl", "3s",
		"--keep-alive")
	there := func() error {
		_, err := t.client.Service(t.ctx(), "web")
		return err
	}
	testkit.Eventually(t, "the service", there)
	least := time.Duration(1<<63 - 1)
	heartbeat := func() error {
		now, err := t.client.Service(t.ctx(), "web")
		if err != nil {
			return err
		}
		if left := now[0].ExpiresIn; left <= least {
			least = left
			return fmt.Errorf("it lives for %v more", left)
		}
		return nil
	}
	testkit.Eventually(t, "a heartbeat", heartbeat)
	if err := t.client.Deregister(t.ctx(), "web", "web-1"); err != nil {
		t.Fatal(err)
	}
	testkit.Eventually(t, "the service again", there)
	least = 1<<63 - 1 // the next heartbeat shows that the program has the response
	testkit.Eventually(t, "another heartbeat", heartbeat)
	p.signal(syscall.SIGTERM)
	p.exit(0, "web/web-1 was gone and is registered again")
	if !strings.HasSuffix(p.stdout.String(), "web/web-1 is deregistered\n") {
		t.Errorf("out %q", p.stdout.String())
	}
	if _, err := t.client.Service(t.ctx(), "web"); !errors.Is(err, client.ErrServiceNotFound) {
		t.Errorf("afterwards: %v", err)
	}
}
