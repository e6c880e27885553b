package cli

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/client/wire"
	"github.com/neogan74/konsul/cmd/konsul/internal/cli/guard"
)

// The exit statuses of `konsul lock` that are not the command's own; package guard has others.
const (
	exitLockLost   = 125
	exitNoCommand  = 127 // the convention of shells
	defaultDelay   = 15 * time.Second
	defaultKill    = 5 * time.Second
	envLockKey     = "KONSUL_LOCK_KEY"
	envLockIndex   = "KONSUL_LOCK_INDEX"
	envLockSession = "KONSUL_LOCK_SESSION"
)

// lockFlags are the flags of `konsul lock`.
type lockFlags struct {
	kvFlags
	ttl, wait, delay, killAfter time.Duration
	value                       string
	keepValue, leave            bool
	key                         string
}

func lockCommand() *cobra.Command {
	f := &lockFlags{}
	cmd := &cobra.Command{
		Use:   "lock KEY [flags] -- COMMAND...",
		Short: "Run a command while a lock is held",
		Long: "Wait for the lock KEY, run COMMAND, and release the lock. Waiting commands get\n" +
			"the lock in the order in which they started. To elect a leader, run the same\n" +
			"command on every candidate. A token needs `sessions: write`, and `keys: write`\n" +
			"for KEY.\n\n" +
			"COMMAND receives the signals and the environment of `konsul lock`, but not its\n" +
			"--token-file or the flags of a login. It also gets these variables:\n\n" +
			"  KONSUL_LOCK_KEY      the key\n" +
			"  KONSUL_LOCK_INDEX    the fencing token, which grows with each holder\n" +
			"  KONSUL_LOCK_SESSION  the session that holds the lock\n\n" +
			"If the lock is lost, COMMAND and its child processes get SIGTERM, and SIGKILL\n" +
			"after --kill-after. They can still write in that time, so pass --guard to `kv\n" +
			"put`, `kv add`, `kv delete` and `txn`. Keep --lock-delay at least as long as\n" +
			"--kill-after. Child processes that outlive COMMAND by a second are stopped in\n" +
			"the same way, before the lock is released.\n\n" +
			"If `konsul lock` is killed or suspended, the lock becomes free after --ttl\n" +
			"plus --lock-delay. On Linux, COMMAND and all its descendants are ended. On\n" +
			"other systems they continue without the lock, and the lock only ever covers\n" +
			"COMMAND's process group (on Windows, only COMMAND).\n\n" +
			"The exit status is that of COMMAND, or one of these:\n\n" +
			"  1      the lock was not acquired, and COMMAND did not run\n" +
			"  2      wrong usage\n" +
			"  125    the lock was lost\n" +
			"  126    COMMAND cannot be run\n" +
			"  127    COMMAND was not found\n" +
			"  128+N  signal N ended COMMAND",
		Example: "  konsul lock jobs/cleanup -- ./cleanup.sh\n" +
			"  konsul lock jobs/cleanup --wait 0s -- ./cleanup.sh         # or fail at once\n" +
			"  konsul lock leader/api --ttl 10s -- ./serve --as-leader    # leader election: run it on every machine",
		Args: func(cmd *cobra.Command, args []string) error {
			switch dash := cmd.ArgsLenAtDash(); {
			case len(args) == 0:
				return usage(cmd, "an argument is missing: %s", cmd.UseLine())
			case args[0] == "":
				return usage(cmd, "the key is empty")
			case dash != 1 || len(args) < 2:
				return usage(cmd, "the command comes after --, as in: %s KEY -- COMMAND", cmd.CommandPath())
			}
			return nil
		},
		ValidArgsFunction: completeKeys(&f.kvFlags),
		RunE: func(cmd *cobra.Command, args []string) error {
			return f.lock(cmd, args[0], args[1:])
		},
	}
	f.register(cmd, defaultTimeout)
	flags := cmd.Flags()
	DurationVar(flags, &f.ttl, "ttl", client.DefaultLockTTL, "how long the lock outlives a holder that died")
	DurationVar(flags, &f.wait, "wait", 0, "how long to wait for the lock; 0s = not at all (default: until it is free)")
	DurationVar(flags, &f.delay, "lock-delay", 0,
		"how long nobody can acquire it after its holder was lost (default 15s, or --kill-after if that is longer)")
	DurationVar(flags, &f.killAfter, "kill-after", defaultKill,
		"how long COMMAND and its child processes may take to exit")
	flags.BoolVar(&f.leave, "leave", false, "let processes that outlive COMMAND continue without the lock")
	flags.StringVar(&f.value, "value", "", "written to the key, at most 4 KiB (default: the key keeps its value)")
	flags.BoolVar(&f.json, "json", false, "report errors as JSON; the output is COMMAND's")
	return cmd
}

func (f *lockFlags) lock(cmd *cobra.Command, key string, argv []string) error {
	what := "lock " + readable([]byte(key))
	if err := f.complete(cmd); err != nil {
		return err
	}
	c, err := f.client(cmd)
	if err != nil {
		return err
	}
	path, err := findCommand(argv[0])
	if err != nil {
		return err
	}
	f.key = key
	// Handle signals from here on, so that no lock and no process is left.
	signals := make(chan os.Signal, 16)
	signal.Notify(signals, guard.Signals()...)
	defer signal.Stop(signals)
	lock, err := f.acquire(cmd, c, signals)
	if err != nil {
		return explainLock(what, err)
	}
	r := &lockRun{
		flags:   f,
		lock:    lock,
		signals: signals,
		stop:    cmd.Context().Done(),
		stderr:  cmd.ErrOrStderr(),
		what:    what,
	}
	status, err := r.run(&exec.Cmd{Path: path, Args: argv, Stdin: cmd.InOrStdin(),
		Stdout: unescaped(cmd.OutOrStdout()), Stderr: unescaped(cmd.ErrOrStderr()),
		Env: append(os.Environ(), envLockKey+"="+key, envLockIndex+"="+number(lock.Index),
			envLockSession+"="+lock.Session)})
	lost := r.unlock(cmd.Context())
	switch {
	case lost != nil:
		return &ExitError{Code: exitLockLost, Err: fmt.Errorf("%s: %w; the command was stopped", what, lost)}
	case err != nil:
		return err
	case status != 0:
		return &ExitError{Code: status}
	}
	return nil
}

// explainLock is explain without the advice to use `konsul lock`.
func explainLock(what string, err error) error {
	if client.IsLockHeld(err) {
		text := fmt.Sprintf("%s: %s; wait longer (--wait)", what, Reason(err))
		if held := new(client.Error); errors.As(err, &held) && held.Session != "" {
			text += ", or look up the holder with `konsul session get " + wire.ShellOperand(held.Session) + "`"
		}
		return &ExitError{Code: exitFailed, Err: &explained{text: text, cause: err}}
	}
	return explain(what, err)
}

func (f *lockFlags) complete(cmd *cobra.Command) error {
	switch {
	case f.ttl <= 0:
		return usage(cmd, "--ttl %v: it must be more than 0", f.ttl)
	}
	if !cmd.Flags().Changed("lock-delay") {
		f.delay = max(defaultDelay, f.killAfter)
	}
	if !cmd.Flags().Changed("wait") {
		f.wait = -1
	}
	f.keepValue = !cmd.Flags().Changed("value")
	return nil
}

// sessionName identifies the holder: the program, the host and the process id.
func sessionName() string {
	host, _ := os.Hostname() // it is only for display
	host = strings.Map(func(r rune) rune {
		if r < 0x80 && (unicode.IsLetter(r) || unicode.IsDigit(r) || strings.ContainsRune("._-", r)) {
			return r
		}
		return '-'
	}, host)
	return "konsul-lock-" + host[:min(len(host), 64)] + "-" + strconv.Itoa(os.Getpid())
}

// findCommand looks for the command before the lock is taken.
func findCommand(name string) (string, error) {
	path, err := exec.LookPath(name)
	switch {
	case err == nil:
		return path, nil
	case errors.Is(err, os.ErrPermission):
		return "", &ExitError{
			Code: guard.CannotRun,
			Err:  fmt.Errorf("%s cannot be run: %w", readable([]byte(name)), err),
		}
	}
	return "", &ExitError{Code: exitNoCommand, Err: fmt.Errorf("command %s not found: %w", readable([]byte(name)), err)}
}

// acquire waits for the lock until --wait has passed or a signal ends it.
func (f *lockFlags) acquire(cmd *cobra.Command, c *client.Client, signals <-chan os.Signal) (*client.Lock, error) {
	ctx, cancel := context.WithCancelCause(cmd.Context())
	defer cancel(nil)
	if f.wait > 0 {
		timed, stop := context.WithTimeout(ctx, f.wait)
		defer stop()
		ctx = timed
	}
	watched := make(chan struct{})
	waiting, acquired := context.WithCancel(context.Background())
	go func() {
		defer close(watched)
		var orphans <-chan time.Time
		if os.Getpid() == 1 {
			orphans = time.Tick(time.Second)
		}
		for {
			select {
			case <-orphans:
				guard.ReapOrphans()
			case s := <-signals:
				if guard.EndsWait(s) {
					cancel(&ExitError{
						Code: guard.BySignal + guard.Number(s),
						Err:  fmt.Errorf("lock %s: %v while waiting", readable([]byte(f.key)), s),
					})
					return
				}
			case <-waiting.Done():
				return
			}
		}
	}()
	o := client.LockOptions{TTL: f.ttl, LockDelay: f.delay, Name: sessionName(), NoWait: f.wait == 0,
		OnTrouble: troubleReporter(cmd.ErrOrStderr(), "", "trying again")}
	if !f.keepValue {
		o.Value = []byte(f.value)
	}
	if f.delay == 0 {
		o.LockDelay = -1
	}
	if isTerminal(cmd.ErrOrStderr()) {
		o.OnWait = func(err error) { fmt.Fprintf(cmd.ErrOrStderr(), "konsul: %s; waiting\n", Reason(err)) }
	}
	lock, err := c.Lock(ctx, f.key, o)
	acquired()
	<-watched
	var bySignal *ExitError
	if !errors.As(context.Cause(ctx), &bySignal) {
		return lock, err
	}
	if lock != nil { // the lock was acquired at the same moment
		_ = f.release(cmd.Context(), lock)
	}
	return nil, bySignal
}

// release releases the lock, even if ctx has ended.
func (f *lockFlags) release(ctx context.Context, lock *client.Lock) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), f.timeout)
	defer cancel()
	return lock.Unlock(ctx)
}
