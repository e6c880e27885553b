//go:build e2e && linux

package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"

	"github.com/neogan74/konsul/internal/testkit"
)

// hidden starts processes that are not in the command's process group, ignore SIGTERM, or have lost
// their parent, and writes their ids to the files one to four.
const hidden = `hide='trap "" TERM; echo $$ > $0; while :; do sleep 0.5; done'
setsid sh -c "$hide" one &
timeout 1000 sh -c "$hide" two &
(setsid sh -c "$hide" three &)
setsid setsid timeout 1000 sh -c "$hide" four &
until [ -s one ] && [ -s two ] && [ -s three ] && [ -s four ]; do sleep 0.1; done
`

// startHidden runs a command that includes hidden, and waits until its processes run.
func (t *lockTest) startHidden(args ...string) (p *process, pids []string) {
	t.Helper()
	names := []string{"one", "two", "three", "four"}
	for _, name := range names {
		os.Remove(filepath.Join(t.dir, name))
	}
	p = t.start(args...)
	for _, name := range names {
		pids = append(pids, strings.TrimSpace(t.file(name, "\n")))
	}
	t.Cleanup(func() {
		for _, pid := range pids {
			if n, err := strconv.Atoi(pid); err == nil && t.Failed() {
				syscall.Kill(n, syscall.SIGKILL)
			}
		}
	})
	return p, pids
}

// mustBeGone fails if a process runs now.
func (t *lockTest) mustBeGone(pids []string) {
	t.Helper()
	for _, pid := range pids {
		if stat, err := os.ReadFile("/proc/" + pid + "/stat"); err == nil && !strings.Contains(string(stat), ") Z ") {
			t.Errorf("it still runs: %s", stat)
		}
	}
}

// lockTree runs hidden and then a script under the lock "tree".
func (t *lockTest) lockTree(script string) (p *process, pids []string) {
	t.Helper()
	return t.startHidden("lock", "tree", "--ttl", lockTTL.String(), "--lock-delay", "1s", "--kill-after", "200ms",
		"--", "sh", "-c", hidden+script)
}

// takeOver waits for the lock "tree", and fails if one of the processes still runs then.
func (t *lockTest) takeOver(pids []string) {
	t.Helper()
	t.start("lock", "tree", "--", "sh", "-c", "! kill -0 "+strings.Join(pids, " && ! kill -0 ")).exit(0)
}

// lockFindsAll checks that no process of the command is left when the lock is free.
func lockFindsAll(t *lockTest) {
	p, pids := t.lockTree("")
	p.exit(0)
	t.mustBeGone(pids)

	p, pids = t.lockTree("exec sleep 1000")
	p.signal(syscall.SIGTERM)
	p.exit(143)
	t.mustBeGone(pids)

	p, pids = t.lockTree("exec sleep 1000")
	if err := t.client.DestroySession(t.ctx(), t.holder("tree")); err != nil {
		t.Fatal(err)
	}
	p.exit(125)
	t.mustBeGone(pids)
	t.free("tree")
}

func lockFindsAllWhenStopped(t *lockTest) {
	p, pids := t.lockTree("exec sleep 1000")
	p.signal(syscall.SIGSTOP)
	t.takeOver(pids)
	p.signal(syscall.SIGCONT)
	p.exit(125)
	t.mustBeGone(pids)
	t.free("tree")
}

func lockFindsAllWhenKilled(t *lockTest) {
	p, pids := t.lockTree("exec sleep 1000")
	p.signal(syscall.SIGKILL)
	p.exit(-1)
	t.takeOver(pids)
	t.mustBeGone(pids)
	t.free("tree")
}

// lockEndsTheRest checks that processes that the command leaves get SIGTERM and time, or continue
// with --leave.
func lockEndsTheRest(t *lockTest) {
	const daemon = `setsid sh -c 'trap "sleep 0.1; echo done > ended; exit" TERM
			echo $$ > pid; while :; do sleep 0.1; done' > /dev/null 2>&1 &
		until [ -s pid ]; do sleep 0.1; done; exit 3`
	t.start("lock", "rest", "--kill-after", "1h", "--", "sh", "-c", daemon).exit(3,
		"stopping the processes that it left running")
	if text, err := os.ReadFile(filepath.Join(t.dir, "ended")); err != nil || string(text) != "done\n" {
		t.Errorf("the lock was released before the daemon had ended: %q, %v", text, err)
	}
	p := t.start("lock", "rest", "--", "sh", "-c", `(sleep 0.1; echo last) & exit 0`)
	p.exit(0)
	if p.stdout.String() != "last\n" {
		t.Errorf("the last output was cut off: %q, %q", p.stdout.String(), p.stderr.String())
	}
	os.Remove(filepath.Join(t.dir, "pid"))
	t.start("lock", "rest", "--leave", "--", "sh", "-c", daemon).exit(3)
	pid, _ := strconv.Atoi(strings.TrimSpace(t.file("pid", "\n")))
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Errorf("the daemon %d was to go on: %v", pid, err)
	}
	t.free("rest")
}

// lockOutlivesItsGuardian kills the guardian.
func lockOutlivesItsGuardian(t *lockTest) {
	p, pids := t.startHidden("lock", "guard", "--", "sh", "-c", "echo $PPID > guardian;"+hidden+"sleep 1000")
	guardian, err := strconv.Atoi(strings.TrimSpace(t.file("guardian", "\n")))
	if err != nil || guardian == p.cmd.Process.Pid {
		t.Fatalf("guardian %d, %v", guardian, err)
	}
	if err := syscall.Kill(guardian, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	p.exit(137)
	t.mustBeGone(pids)
	t.free("guard")
}

// lockReaps checks that orphans, which become children of the guardian, do not stay as zombies.
func lockReaps(t *lockTest) {
	p := t.start("lock", "orphans", "--", "sh",
		"-c", `for i in 1 2 3 4 5 6 7 8 9; do (sh -c 'echo $$ >> pids' &); done; touch ready; sleep 1000`)
	t.file("ready", "")
	testkit.Eventually(t, "the orphans to be reaped", func() error {
		pids := strings.Fields(t.file("pids", ""))
		left := 0
		for _, pid := range pids {
			if _, err := os.Stat("/proc/" + pid); err == nil {
				left++
			}
		}
		if len(pids) != 9 || left > 0 {
			return fmt.Errorf("%d of %d are left", left, len(pids))
		}
		return nil
	})
	p.signal(syscall.SIGTERM)
	p.exit(143)
}
