package guard

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// guardianCommand is the argument with which this program starts itself as a guardian: a process
// between `konsul lock` and the command that survives `konsul lock`. It adopts orphans, so the
// command and all processes that it started remain its descendants. If the guardian is killed,
// `konsul lock` adopts and kills them.
const guardianCommand = "lock-guardian"

// The files that the guardian inherits.
const (
	ordersFile = 3 // a pipe with one byte for each control message; EOF means that `konsul lock` has ended
	reportFile = 4 // a pipe for the reason why the command could not be started
)

// Start starts the guardian and through it the command.
func Start(c Command) (*Job, error) {
	inherited := processTree()[os.Getpid()] // children from before an exec, which do not belong to the command
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return nil, fmt.Errorf("becoming the parent of orphans: %w", err)
	}
	ordersRead, orders, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	report, reportWrite, err := os.Pipe()
	if err != nil {
		return nil, errors.Join(err, ordersRead.Close(), orders.Close())
	}
	args := []string{
		os.Args[0], guardianCommand, c.KillAfter.String(), c.HoldTimeout.String(),
		strconv.FormatBool(c.Leave), strconv.FormatBool(c.Foreground), c.Path,
	}
	guardian := &exec.Cmd{
		Path:        "/proc/self/exe", // the file on disk may have been replaced by another version
		Args:        append(args, c.Args...),
		Env:         c.Env,
		Stdin:       c.Stdin,
		Stdout:      c.Stdout,
		Stderr:      c.Stderr,
		WaitDelay:   c.WaitDelay,
		ExtraFiles:  []*os.File{ordersRead, reportWrite},
		SysProcAttr: &syscall.SysProcAttr{Setpgid: true}, // so that it does not get signals for this program's group
	}
	err = guardian.Start()
	_, _ = ordersRead.Close(), reportWrite.Close() // the guardian has them
	if err != nil {
		return nil, errors.Join(fmt.Errorf("starting its guardian: %w", err), orders.Close(), report.Close())
	}
	// an error means that the guardian has ended
	j := &Job{Order: func(o byte) { _, _ = orders.Write([]byte{o}) }, Ended: make(chan struct{})}
	text, _ := io.ReadAll(report)
	_ = report.Close()
	go func() {
		defer close(j.Ended)
		ws := waitFor(guardian.Process.Pid)
		if ws.Signaled() || !c.Leave {
			killDescendants(inherited)
		}
		j.Status = shellStatus(ws)
		_ = guardian.Wait() // only for its copying goroutines; the status was read already
		_ = orders.Close()
	}()
	if len(text) > 0 {
		<-j.Ended
		return nil, errors.New(string(text))
	}
	return j, nil
}

// RunGuardian runs the guardian. It returns false if the arguments are not those of a guardian.
func RunGuardian(args []string) (status int, is bool) {
	if len(args) < 7 || args[0] != guardianCommand {
		return 0, false
	}
	runtime.LockOSThread() // the command is killed when the thread that started it ends
	syscall.CloseOnExec(ordersFile)
	syscall.CloseOnExec(reportFile)
	// Signals for the command arrive as control messages. The guardian does not use signal.Ignore,
	// because the command would inherit it.
	signal.Notify(make(chan os.Signal, 1), Signals()...)
	report := os.NewFile(reportFile, "report")
	killAfter, err := time.ParseDuration(args[1])
	holdTimeout, failed := time.ParseDuration(args[2])
	err = cmp.Or(err, failed)
	if err == nil {
		err = unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0)
	}
	var t *tree
	if err == nil {
		t, err = startTree(&exec.Cmd{
			Path:   args[5],
			Args:   args[6:],
			Stdin:  os.Stdin,
			Stdout: os.Stdout,
			Stderr: os.Stderr,
			SysProcAttr: &syscall.SysProcAttr{
				Setpgid:    true,
				Pdeathsig:  syscall.SIGKILL,
				Foreground: args[4] == "true",
			},
		})
	}
	if err != nil {
		_, _ = report.WriteString(err.Error())
		return CannotRun, true
	}
	_ = report.Close()
	g := &guard{
		killAfter:   killAfter,
		holdTimeout: holdTimeout,
		leave:       args[3] == "true",
		orders:      readOrders(),
		stderr:      os.Stderr,
	}
	return g.follow(t), true
}

func readOrders() <-chan byte {
	orders := make(chan byte)
	go func() {
		defer close(orders)
		file := os.NewFile(ordersFile, "orders")
		one := make([]byte, 1)
		for {
			if _, err := io.ReadFull(file, one); err != nil {
				return
			}
			orders <- one[0]
		}
	}()
	return orders
}

// tree is a command and its descendants, which are all descendants of this process.
type tree struct {
	pid    int
	ended  chan struct{}
	status int
}

func startTree(cmd *exec.Cmd) (*tree, error) {
	if err := cmd.Start(); err != nil {
		return nil, err
	}
	t := &tree{pid: cmd.Process.Pid, ended: make(chan struct{})}
	go func() {
		defer close(t.ended)
		t.status = shellStatus(waitFor(t.pid))
	}()
	return t, nil
}

func (t *tree) signalGroup(s syscall.Signal) { _ = syscall.Kill(-t.pid, s) } // it may have ended already

func (t *tree) signalAll(s syscall.Signal) {
	for _, pid := range descendants(nil) {
		_ = syscall.Kill(pid, s)
		_ = syscall.Kill(pid, syscall.SIGCONT) // a stopped process does not notice SIGTERM
	}
}

// gone reaps ended processes and reports whether none is left. Call it after the command's end.
func (t *tree) gone() bool { return reap() }

// waitFor reaps every child that ends, until it is the one with this id.
func waitFor(pid int) (ws syscall.WaitStatus) {
	for {
		got, err := syscall.Wait4(-1, &ws, 0, nil)
		if got == pid || (err != nil && !errors.Is(err, syscall.EINTR)) {
			return ws
		}
	}
}

// reap reaps the children that have ended, and reports whether there are no others.
func reap() bool {
	for {
		got, err := syscall.Wait4(-1, nil, syscall.WNOHANG, nil)
		switch {
		case errors.Is(err, syscall.EINTR):
		case err != nil:
			return true
		case got == 0:
			return false
		}
	}
}

// ReapOrphans is for process 1, which adopts the orphans of its container. No other code may wait
// for a child.
func ReapOrphans() { reap() }

// killDescendants kills all descendants of this process, except some children and their
// descendants, and returns when they have ended.
func killDescendants(except []int) {
	for {
		reap()
		left := descendants(except)
		if len(left) == 0 {
			return
		}
		for _, pid := range left {
			_ = syscall.Kill(pid, syscall.SIGKILL)
		}
		time.Sleep(guardTick)
	}
}
