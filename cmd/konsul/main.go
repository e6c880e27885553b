// Konsul is a clustered key-value store. Without arguments this program runs a node; its other
// commands are clients. See docs/cli.md.
//
// Package server assembles the node. A write passes through api, service, raftstore, fsm and
// internal/persistence, in this order; docs/architecture.md follows it. server/DESIGN.md covers
// the signals and exit statuses.
package main

import (
	"context"
	"io"
	"os"
	"os/signal"
	"runtime"
	"syscall"

	"github.com/coreos/go-systemd/v22/journal"
	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/cmd/konsul/internal/cli"
)

// Exit statuses of the agent; those of the client's commands are in cmd/konsul/internal/cli.
const (
	exitFailed = 1
	exitUsage  = 2
)

// program has the inputs of the process, which tests replace.
type program struct {
	stdin          io.Reader
	stdout, stderr io.Writer
	env            []string
	// journal is set if stderr is connected to systemd's journal.
	journal bool
	// signals asks the agent to stop (SIGTERM, SIGINT) or to read its configuration again (SIGHUP).
	signals <-chan os.Signal
	// started is called once the node serves, with the address of its API; may be nil.
	started func(apiAddr string)
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "host-agent" {
		// A host agent serves no heap profile, so the samples would only waste 0.5 MB.
		runtime.MemProfileRate = 0
	}
	signals := make(chan os.Signal, 4)
	isJournal, _ := journal.StderrIsJournalStream() // false if JOURNAL_STREAM is malformed
	os.Exit(run(context.Background(), os.Args[1:], program{
		stdin: os.Stdin, stdout: os.Stdout, stderr: os.Stderr, env: os.Environ(), signals: signals, journal: isJournal,
	}, func() {
		prepareCrash()
		signal.Notify(signals, os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
		// By default a write to a closed standard error or output ends the process. Notify
		// prevents that. So would signal.Ignore, but script checks would inherit it.
		signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE)
	}))
}

// run runs the program and returns the exit status. The agent calls notify when it is ready for
// signals; the other commands keep the default, which ends them at once.
func run(ctx context.Context, args []string, p program, notify func()) int {
	root := rootCommand(p, notify)
	root.SetIn(p.stdin)
	root.SetOut(p.stdout)
	root.SetErr(p.stderr)
	if p.journal && isDaemon(root, args) {
		root.SetErr(withPriorities(p.stderr)) // for a wrong flag, which is reported before a log exists
	}
	return cli.Execute(ctx, root, args)
}

// isDaemon reports whether args run a node or a host agent. The other commands also write hints to
// standard error, which must not count as errors.
func isDaemon(root *cobra.Command, args []string) bool {
	cmd, _, _ := root.Find(args) // it returns root for an unknown command
	return cmd == root || cmd.Name() == "agent" || cmd.Name() == "host-agent"
}
