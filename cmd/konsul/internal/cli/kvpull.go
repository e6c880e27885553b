package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/neogan74/konsul/client"
	"github.com/neogan74/konsul/cmd/konsul/internal/kvdir"
	"github.com/neogan74/konsul/internal/repository"
)

// pullCommand is one run of `konsul kv pull`.
type pullCommand struct {
	*kvFlags
	options     kvdir.Options
	mode        string
	watch       bool
	exec        string
	execTimeout time.Duration

	dir *kvdir.Dir
}

const pullHelp = "Write each key below PREFIX to a file in DIR. This is the inverse of\n" +
	"`kv apply`: the rest of the key is the path, and the value is the content. The\n" +
	"command replaces only the files that differ, each in one step. An outage, a\n" +
	"refused token or a full disk leaves the files as they are. See\n" +
	repository.URL + "docs/files.md#pull-a-prefix.\n\n" +
	"With --watch, the command keeps DIR current until it gets SIGINT or SIGTERM. It\n" +
	"reports errors and keeps trying.\n\n" +
	"--exec runs a shell command after files have changed, when all of them are\n" +
	"written. The command does not get the variables with the token. If it fails,\n" +
	"--watch or the next pull runs it again. The files stay, even if they are broken.\n" +
	"So pull the configuration of a server into a staging directory, and let the\n" +
	"command check and install it.\n\n" +
	"--prune deletes the files that have no key, except for names that start with a\n" +
	"dot. It keeps a file if the token may not read its key, or if the file is from\n" +
	"another cluster or prefix.\n\n" +
	"Without --yes, the command keeps the files that you have edited or added, names\n" +
	"them, and exits with 1. On a terminal, the first pull with --prune asks instead.\n" +
	"--watch overwrites edits. It deletes added files only once a pull with --prune\n" +
	"has left no other file in DIR.\n\n" +
	"A key cannot be a file if, for example, a part of it is empty or starts with a\n" +
	"dot. The command names such keys and writes the others. Without --watch it then\n" +
	"exits with 1. An empty key that ends with a slash is a folder, and needs no file."

func kvPull(f *kvFlags) *cobra.Command {
	p := &pullCommand{kvFlags: f}
	cmd := &cobra.Command{
		Use:   "pull --prefix PREFIX DIR",
		Short: "Copy a prefix to a directory, once or continuously",
		Long:  pullHelp,
		Example: "  konsul kv pull --prefix app/ config/\n" +
			"  konsul kv pull --prefix nginx/ staging/ --watch --prune --exec ./check-and-install",
		Args: args(1, 1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := p.complete(cmd, args[0]); err != nil {
				return err
			}
			if err := p.confirmPrune(cmd, args[0]); err != nil {
				return err
			}
			defer interruptible(cmd)()
			return f.stream(cmd, "kv pull", func(c *client.Client) error { return p.execute(cmd, c, args[0]) })
		},
	}
	flags := cmd.Flags()
	flags.StringVar(&p.options.Prefix, "prefix", "", "the prefix of the keys; a missing slash at its end is added")
	flags.BoolVar(&p.options.Prune, "prune", false, "delete the files that have no key")
	flags.BoolVar(&p.options.Overwrite, "yes", false, "also overwrite and delete files that no pull has written")
	flags.BoolVar(&p.watch, "watch", false, "keep DIR current")
	flags.StringVar(&p.exec, "exec", "", "a shell command to run after each change of the files")
	DurationVar(flags, &p.execTimeout, "exec-timeout", time.Minute, "stop the command of --exec after this time")
	flags.StringVar(&p.mode, "mode", "0600", "the permissions of the files, such as 0640 to let their group read them")
	return cmd
}

// complete checks the flags, and sets the options that follow from them.
func (p *pullCommand) complete(cmd *cobra.Command, path string) error {
	mode, err := strconv.ParseUint(p.mode, 8, 9)
	switch {
	case p.options.Prefix == "":
		return usage(cmd, "--prefix with a value is required")
	case path == "" || path == "-":
		return usage(cmd, "DIR must be the path of a directory")
	case err != nil || mode&0o400 == 0:
		return usage(cmd, "--mode %q: it must be an octal mode that lets the owner read, such as 0640", p.mode)
	case p.execTimeout <= 0:
		return usage(cmd, "--exec-timeout %v: it must be more than 0", p.execTimeout)
	}
	p.options.Prefix = withSlash(p.options.Prefix)
	p.options.Mode = fs.FileMode(mode)
	p.options.TrackPending = p.exec != ""
	p.options.Follow = p.watch
	if p.watch {
		p.onOutage = troubleReporter(cmd.ErrOrStderr(), "kv pull: ", "the files stay as they are; trying again")
	}
	return notEmpty(cmd, "exec")
}

// confirmPrune asks before --prune takes over a directory with other files, such as the working
// directory. Without a terminal, the pull keeps these files.
func (p *pullCommand) confirmPrune(cmd *cobra.Command, path string) error {
	if !p.options.Prune || p.options.Overwrite || !interactive(cmd) {
		return nil
	}
	names := kvdir.ForeignEntries(path)
	if names == "" {
		return nil
	}
	fmt.Fprintf(cmd.ErrOrStderr(), "%s already has %s.\n--prune deletes every file in it that has no key below %q.\n",
		path, names, p.options.Prefix)
	p.options.Overwrite = true
	return Confirm(cmd, cmd.ErrOrStderr())
}

func (p *pullCommand) execute(cmd *cobra.Command, c *client.Client, path string) (err error) {
	p.dir, err = kvdir.New(path, c, p.options)
	if err != nil {
		return err
	}
	defer p.dir.Close()
	if p.watch {
		return p.follow(cmd, c)
	}
	state, err := p.firstState(cmd.Context(), c, p.options.Prefix)
	if err != nil {
		return err
	}
	problems, err := p.pull(cmd, state, true)
	if len(problems) == 0 {
		return err
	}
	text := strings.Join(pullErrorLines(problems, err), "\n")
	return &ExitError{Code: exitFailed, Err: errors.New(text)}
}

// firstState reads the keys. A large prefix may take longer than --timeout, so that limits only the
// time in which a broken transfer starts over.
func (f *kvFlags) firstState(ctx context.Context, c *client.Client, prefix string) (client.PrefixState, error) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	deadline := time.Now().Add(f.timeout)
	giveUp := client.OnDisconnect(func(err error) {
		if time.Now().After(deadline) {
			cancel(fmt.Errorf("the transfer of the keys has failed, and --timeout has passed: %w", err))
		}
	})
	for state, err := range c.WatchPrefix(ctx, prefix, giveUp, client.OnlyChanges{}) {
		if err != nil {
			return state, cmp.Or(context.Cause(ctx), err)
		}
		return state, nil
	}
	return client.PrefixState{}, errors.New("the watch has ended without a state")
}

// pull writes a state, and runs the command if files have changed. It prints a summary after a
// change, or if verbose is set. problems is as in kvdir.Result.
func (p *pullCommand) pull(cmd *cobra.Command, state client.PrefixState, verbose bool) (problems []string, _ error) {
	r, err := p.dir.Sync(cmd.Context(), state)
	if err != nil {
		return nil, err
	}
	if verbose || r.Written+r.Deleted > 0 {
		err = p.printResult(cmd, r, state.Index)
	}
	if r.Pending && p.exec != "" {
		if err := p.runCommand(cmd); err != nil {
			return r.Problems, err
		}
		return r.Problems, errors.Join(err, p.dir.ClearPending())
	}
	return r.Problems, err
}

func (p *pullCommand) printResult(cmd *cobra.Command, r kvdir.Result, index uint64) error {
	doc := map[string]any{
		"index": index, "written": r.Written, "deleted": r.Deleted, "unchanged": r.Unchanged, "skipped": r.Skipped,
	}
	text := fmt.Sprintf("%s written, %d deleted, %d unchanged (index %d)",
		plural(r.Written, "file", "files"), r.Deleted, r.Unchanged, index)
	return p.done(cmd, doc, text)
}

// pullErrorLines returns a line for each problem, and one for err unless it is nil.
func pullErrorLines(problems []string, err error) (lines []string) {
	for _, problem := range problems {
		lines = append(lines, "kv pull: "+problem)
	}
	if err != nil {
		lines = append(lines, "kv pull: "+Reason(err))
	}
	return lines
}
